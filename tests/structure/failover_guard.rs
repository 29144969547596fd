//! What `packaging/kubernetes/failover/drbdsetup` lets piraeus-ha-controller see and do.

use std::{fs, os::unix::fs::PermissionsExt, path::Path, process::Command};

const CLAIM: &str = "pvc-10986b06-72c4-45a9-81a3-2cc1eeb4be17";

/// Runs the guard over a `drbdsetup` that answers with `answer`, or says that it demotes. None: the guard refused.
fn guarded(arguments: &str, answer: &str) -> Option<String> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/kubernetes/failover");
    let temp = tempfile::tempdir().unwrap();
    let real = temp.path().join("drbdsetup");
    fs::write(&real, "#!/bin/sh\n[ $1 = secondary ] && echo demoted || echo \"$ANSWER\"\n").unwrap();
    fs::set_permissions(&real, fs::Permissions::from_mode(0o755)).unwrap();

    let output = Command::new(folder.join("drbdsetup"))
        .args(arguments.split(' '))
        .env("PATH", format!("{}:{}:/usr/bin:/bin", folder.display(), temp.path().display()))
        .env("ANSWER", answer)
        .output()
        .unwrap();
    output.status.success().then(|| String::from_utf8(output.stdout).unwrap().trim_end().to_owned())
}

fn is_demoted(resource: &str, suspended: &str) -> bool {
    let status = format!("{resource} role:Primary suspended:{suspended}\n  disk:UpToDate");
    guarded(&format!("secondary --force {resource}"), &status).is_some_and(|said| said == "demoted")
}

fn others() -> [String; 4] {
    ["holdfast-meta".into(), "db".into(), "pvc-db".into(), format!("{CLAIM}.2")]
}

#[test]
fn only_a_claim_that_is_cut_off_is_demoted() {
    for cause in ["quorum", "no-data", "user,quorum"] {
        assert!(is_demoted(CLAIM, cause), "{cause}");
    }
    for cause in ["no", "user", "fencing"] {
        assert!(!is_demoted(CLAIM, cause), "{cause}");
    }
    for other in others() {
        assert!(!is_demoted(&other, "quorum"), "{other}");
    }
}

#[test]
fn only_claims_are_shown() {
    let line = |resource: &str| format!("        \"resource\": \"{resource}\",");
    assert_eq!(guarded("show --json", &line(CLAIM)), Some(line(CLAIM)));
    for other in others() {
        assert_eq!(guarded("show --json", &line(&other)), Some(line("")));
    }
}

#[test]
fn an_unknown_command_is_refused() {
    assert_eq!(guarded("status --json", "[]").as_deref(), Some("[]"));
    assert_eq!(guarded(&format!("down {CLAIM}"), ""), None);
}
