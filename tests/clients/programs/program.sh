# shellcheck shell=sh disable=SC1091,SC2016
# Shell test program for ../languages.py: program.sh SOCKET ELECTION
export GAVEL_SOCKET="${1:-$GAVEL_SOCKET}" GAVEL_ELECTION="$2"
. "$GAVEL_CLIENTS/sh/gavel.sh"

here=${0%/*}
finish=${1:-/run/program}.finish.$$ # in the test's folder, which is removed afterwards
export finish here
running=

changed() {
    echo change "$@"
}

finish() {
    : >"$finish"
}

run_job() {
    rm -f "$finish.ran"
    status=0
    why=$(gavel_job "${JOB_NAME:-import}" "${JOB_PERIOD_MS:-60000}ms" --timeout "${JOB_TIMEOUT_MS:-60000}ms" \
        ${JOB_OPTIONS:+--overlap --overdue-after 4d} ${JOB_RETRIES:+--retries "$JOB_RETRIES"} \
        ${JOB_DUE:+--due "$JOB_DUE"} -- sh "$here/job.sh" 2>&1 >&3) || status=$?
    case $status in
    0) if [ -e "$finish.ran" ]; then echo job true; else echo job false; fi ;;
    125) echo job undecided "$why" ;;
    *) echo job failed ;;
    esac
}

# Until the program ends.
schedule() {
    while [ ! -e "$finish.all" ]; do
        sleep "$(date +%N | awk '{ print 1 - $1 / 1e9 }')"
        due=$(date +%s%N | awk '{ printf "%d", $1 / 1e9 + 0.5 }')
        rm -f "$finish.ran"
        # shellcheck disable=SC2016
        gavel_job tick 1s sh -c 'echo "$2 $GAVEL_TOKEN" >>"$1" && : >"$0"' "$finish.ran" "$RUNS" "$due" ||
            echo called "$?"
        if [ -e "$finish.ran" ]; then echo called true; else echo called false; fi
    done
}

while read -r verb; do
    case $verb in
    is_leader) if gavel_is_leader; then echo is_leader true; else echo is_leader false; fi ;;
    token) echo token "$(gavel_token || echo -)" ;;
    require)
        answer=$( (gavel_require_leader && echo "$GAVEL_TOKEN") 2>&1) || answer="not-leader $answer"
        echo require "$answer" | tr '\n' ' '
        echo ;;
    holder) printf 'holder %s\n' "$(gavel_holder || echo -)" ;;
    watch) gavel_on_change changed & running="$running $!" ;;
    problem) echo problem "$(gavel_problem || echo -)" ;;
    run)
        # In a process group of its own, so that all of it can be stopped.
        setsid sh -c '. "$GAVEL_CLIENTS/sh/gavel.sh"
            gavel_run sh "$here/work.sh" && echo returned' &
        running="$running -$!" ;;
    attach) # this replaces the shell
        setsid sh -c '. "$GAVEL_CLIENTS/sh/gavel.sh"
            gavel_attach sh "$here/work.sh"' &
        running="$running -$!" ;;
    job) run_job 3>&1 & ;;
    schedule) schedule & ;;
    finish) finish ;;
    esac
done
touch "$finish.all" 2>/dev/null || : # for all work, including work that starts later
for process in $running; do
    kill -s TERM -- "$process" 2>/dev/null
done
wait 2>/dev/null || :
