//! `holdfast balance --apply` while others change the cluster.

use std::process::Stdio;

use super::{Sandbox, skipped};

/// Nine volumes with one copy, none of them on box3. `drive` speeds up the model's clock, so that moves end soon.
const UNEVEN: &str = "cd box1; echo drain >nodes/box3/duty; echo 1 >groups/default/replicas
    size=$(($(numfmt --from=iec <nodes/box1/pools/main/free) / 8388608))M
    for name in a b c d e f g h i; do mkdir volumes/$name; echo $size >volumes/$name/size; done
    echo active >nodes/box3/duty
    drive() { while [ -e /proc/$$ ] && sleep 0.2; do echo 'run 30s' >../control; done; }";

#[test]
fn a_volume_that_is_pinned_meanwhile_stays_and_a_second_run_is_refused() {
    if skipped("a_volume_that_is_pinned_meanwhile") {
        return;
    }
    let lab = Sandbox::start(&[], Stdio::null());
    let program = env!("CARGO_BIN_EXE_holdfast");
    let said = lab.good(&format!(
        r#"{UNEVEN}
        {program} wait --mount . --synced $(ls volumes)
        ({program} balance --apply --mount . 2>&1 || echo "exit $?") | while read -r step verb first rest; do
            echo "$step $verb $first $rest"
            case $step in '[1/'*) ;; *) continue ;; esac
            {program} balance --apply --mount . 2>&1 || true
            for name in $(ls volumes | grep -vx "$first"); do
                dirname $(grep -lx replica volumes/$name/on/*/kind) | cut -d / -f 4 >volumes/$name/place
            done
            drive >/dev/null 2>&1 &
        done
        echo "on box3: $(grep -lx replica volumes/*/on/box3/kind | wc -l)""#
    ));
    for part in ["is running on this box already", "its place is box", "exit 1", "on box3: 1"] {
        assert!(said.contains(part), "{part}: {said}");
    }
}
