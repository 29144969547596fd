# Three volumes named after their protocols, to which the kernel of box4 writes numbered blocks.
# shellcheck shell=bash
. "$(dirname "${BASH_SOURCE[0]}")/services.sh"

EXPORTS=(nfs iscsi nvme)
# What box4 writes to.
declare -A TARGET=([nfs]=/mnt/blocks [iscsi]=/dev/sda [nvme]=/dev/nvme0n1)
# Each change of an address on any box, in order of arrival.
address_log=$(mktemp)
watchers=()
trap 'kill "${watchers[@]}" 2>/dev/null || true; rm "$address_log"' EXIT

# watch_addresses N: logs them until box N loses power.
watch_addresses() {
    "$LAB" sh "box$1" "ip -o monitor address | sed -u 's/^/box$1 /'" >>"$address_log" 2>/dev/null &
    watchers+=($!)
}

# one_owner: each of the three addresses has an owner now, and never had two.
one_owner() {
    awk '
        function release(address) { if (address in owner && owner[address] == $1) delete owner[address] }
        $2 == "off" { for (address in owner) release(address) }
        !match($0, /inet6? [^ ]*[.:]5[123]\//) { next }
        { address = substr($0, RSTART, RLENGTH - 1) }
        $2 == "Deleted" { release(address); next }
        address in owner && owner[address] != $1 { print address " on both " owner[address] " and " $1; twice = 1 }
        { owner[address] = $1 }
        END { for (address in owner) owned++; exit twice || owned != 3 }
    ' "$address_log" || fail "each address should have one owner: $(tail -n 20 "$address_log")"
}

# serve_exports PREFIX LENGTH: box2 serves them at the addresses PREFIX51 to PREFIX53.
serve_exports() {
    local number
    for number in 1 2 3; do watch_addresses $number; done
    make_volumes "size=32M filesystem=ext4" nfs
    make_volumes size=32M iscsi nvme
    must box 1 "cd $V &&
        echo export=nfs address=${1}51/$2 allow=${1}0/$2 >nfs/serve &&
        echo export=iscsi address=${1}52/$2 allow=$(box 4 'sed -n s/^InitiatorName=//p /etc/iscsi/initiatorname.iscsi') >iscsi/serve &&
        echo export=nvme address=${1}53/$2 allow=$(box 4 cat /etc/nvme/hostnqn) >nvme/serve"
    until_serving 'running on box.' "${EXPORTS[@]}"
    move_to 2 "${EXPORTS[@]}"
}

# connect VOLUME: box4 runs the commands that `serving` prints.
connect() {
    box 4 "CHAP_PASSWORD=${CHAP_PASSWORD:-}; set -ex; $(box 1 "tail -n +2 $V/$1/serving")"
}

start_clients() {
    local volume
    must box 4 'cat >/root/numbered_blocks.py' <"${LAB%/*}/lib/numbered_blocks.py"
    for volume in "${EXPORTS[@]}"; do must connect "$volume"; done
    must box 4 "touch ${TARGET[nfs]}"
    for volume in "${EXPORTS[@]}"; do
        until_box 4 20 "[ -e ${TARGET[$volume]} ]"
        must box 4 "setsid python3 /root/numbered_blocks.py write ${TARGET[$volume]} /run/$volume >/run/$volume.error 2>&1 &
            echo \$! >/run/$volume.pid"
    done
    clients_unharmed
}

# clients_unharmed: they write again, saw no error and lost no block; the server holds the NFS lock; no address had two owners.
clients_unharmed() {
    local volume pairs=
    for volume in "${EXPORTS[@]}"; do
        until_box 4 60 "[ -s /run/$volume.error ] || [ \$(wc -l </run/$volume.acked) -gt $(($(acked 4 "$volume") + 1)) ]"
        no_write_error 4 "$volume"
        pairs+=" ${TARGET[$volume]} /run/$volume"
    done
    must box 4 "python3 /root/numbered_blocks.py check $pairs"
    must box 4 "! dmesg | grep -E 'I/O error|lost [0-9]+ locks|reclaim failed'"
    until_serving 'running on box.' "${EXPORTS[@]}"
    # 93 is DRBD's major number, in hexadecimal.
    must box "$(server nfs)" "grep -q 'WRITE .* 93:[0-9a-f]*:$(box 4 stat -c %i "${TARGET[nfs]}") ' /proc/locks"
    one_owner
}

# boot_again N: box N gets power and catches up, but starts no service.
boot_again() {
    must "$LAB" power-on "box$1"
    watch_addresses "$1"
    until_synced "${EXPORTS[@]}"
    serves_nothing "$1"
    until_serving "running on box$((5 - $1))" "${EXPORTS[@]}"
}

# power_cut N: box N, which serves, loses power and returns.
power_cut() {
    must "$LAB" power-off "box$1"
    echo "box$1 off" >>"$address_log"
    until_serving "running on box$((5 - $1))" "${EXPORTS[@]}"
    clients_unharmed
    boot_again "$1"
}

remove_exports() {
    local volume
    for volume in "${EXPORTS[@]}"; do stop_writer 4 "$volume"; done
    one_owner
    must "$LAB" power-off box4
    remove_served "${EXPORTS[@]}"
    healthy 60
}
