# Counts the processes that run a program, and the CPU time, on three boxes. With PROFILE=yes, box2's CPU time is also listed by
# program, which slows that box. The kernel's Documentation/trace/histogram.rst explains the triggers.
# shellcheck shell=bash disable=SC2154 # figures.sh sets $figures

SCHED=/sys/kernel/tracing/events/sched
# The lab runs each command in a bash, which is not counted. Nothing else is started to read the counters.
EXECS="echo 'hist:keys=common_pid:size=8192:clear if filename != \"/bin/bash\"' >>$SCHED/sched_process_exec/trigger"
RUNTIMES="echo hist:keys=comm:vals=runtime:size=8192:clear >>$SCHED/sched_stat_runtime/trigger"
BUSY_MS='read -r _ user nice system _ _ irq softirq _ </proc/stat; busy=$(((user + nice + system + irq + softirq) * 10))'

start_counting() {
    together "[ -e $SCHED ] || mount -t tracefs none /sys/kernel/tracing
        grep -q ^hist $SCHED/sched_process_exec/trigger || ${EXECS/:clear/}" 1 2 3
    [ -z "${PROFILE:-}" ] || must box 2 "grep -q ^hist $SCHED/sched_stat_runtime/trigger || ${RUNTIMES/:clear/}"
}

# counted NAME COMMAND...: like `timed`. It adds to processes-NAME and cpu-NAME, including the four seconds after the command, so that
# deferred work counts.
counted() {
    local processes cpu
    together "$EXECS && $BUSY_MS && echo \$busy >/run/busy" 1 2 3
    [ -z "${PROFILE:-}" ] || must box 2 "$RUNTIMES"
    timed "$@"
    sleep 4
    together "$BUSY_MS; [[ \$(<$SCHED/sched_process_exec/hist) =~ Entries:.([0-9]+).*Dropped:.0 ]] &&
        echo \${BASH_REMATCH[1]} \$((busy - \$(</run/busy)))" 1 2 3 >"$figures/boxes"
    read -r processes cpu < <(awk '{ processes += $1; cpu += $2 } END { print processes, cpu }' "$figures/boxes")
    echo "$processes" >>"$figures/processes-$1"
    echo "$cpu" >>"$figures/cpu-$1"
    echo "$1: $processes processes, $cpu ms of CPU"
    [ -z "${PROFILE:-}" ] || box 2 "cat $SCHED/sched_stat_runtime/hist" |
        awk '/^{/ { sub(/^drbd[_0-9].*/, "drbd", $3); sub(/\/.*/, "", $3); ms[$3] += $NF / 1e6 }
            END { for (name in ms) printf "%d %s\n", ms[name], name }' | sort -rn | head -n 20 | paste -sd ,
}

# cost_rows WHAT NAME
cost_rows() {
    row "$1" "$2" s 1000
    row "- processes" "processes-$2" '' 1
    row "- CPU" "cpu-$2" s 1000
}
