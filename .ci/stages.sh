# shellcheck shell=bash
# Runs, times and counts the stages of .ci/run, .ci/release and tests/run. Sourced from the top of the source tree.
#
# A stage NAME is a function stage_NAME. It runs in a subshell and stops at its first failing command.

export LC_ALL=C CARGO_TERM_COLOR=never PYTHONDONTWRITEBYTECODE=1
if [ -n "${CI:-}" ]; then
    # A throwaway clone has no use for debug information or an incremental cache.
    export CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=0
fi
umask 022

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
logs=$target/logs
mkdir -p "$logs"
results=$(mktemp)
trap 'rm -f "$results"' EXIT

# The exit status of a check that cannot run on this machine, as in Automake.
readonly SKIPPED=77

# skip REASON: ends the current stage as skipped.
skip() {
    echo "$stage: $1" >>"$PEERMON_TESTS_SKIP_LOG"
    exit $SKIPPED
}

# Prints the comment at the top of the calling script.
usage() {
    sed -n '2,/^[^#]/s/^# \{0,1\}//p' "$script"
}

# parse_arguments SCRIPT 'ALL STAGES' [STAGE...] [-- FILTER...]: sets $stages and $filters.
parse_arguments() {
    script=$1
    local known=$2
    shift 2
    stages=()
    while [ $# -gt 0 ] && [ "$1" != -- ]; do
        if [ "$1" = -h ] || [ "$1" = --help ]; then
            usage
            exit 0
        elif [[ " $known " != *" $1 "* ]]; then
            printf "%s: unknown stage '%s'\nhint: the stages are: %s; test filters follow --\n" "$script" "$1" "$known" >&2
            exit 2
        fi
        stages+=("$1")
        shift
    done
    filters=("${@:2}")
    [ ${#stages[@]} -gt 0 ] || read -ra stages <<<"$known"
}

# count_tests LOG: prints the number of summary lines, passed tests and failed tests from libtest or nextest.
count_tests() {
    awk '/^test result: / || /^ +Summary \[/ {
        summaries++
        for (i = 2; i <= NF; i++) {
            if ($i ~ /^passed/) passed += $(i - 1)
            if ($i ~ /^(failed|timed|exec)/) failed += $(i - 1)
        }
    } END { print summaries + 0, passed + 0, failed + 0 }' "$1"
}

# run_stage NAME: a stage counts as the tests it ran, or as one check if it has no test runner.
# Never call this in a condition: bash would ignore `set -e` inside the stage.
run_stage() {
    local stage=$1 started=$SECONDS status summaries passed failed skipped
    local -x PEERMON_TESTS_SKIP_LOG=$logs/$1.skipped
    : >"$PEERMON_TESTS_SKIP_LOG"
    echo "== $stage"
    (
        set -e
        "stage_${stage//-/_}"
    ) </dev/null 2>&1 | tee "$logs/$stage.log"
    status=${PIPESTATUS[0]}
    read -r summaries passed failed < <(count_tests "$logs/$stage.log")
    skipped=$(cut -d ' ' -f 1 "$PEERMON_TESTS_SKIP_LOG" | sort -u | wc -l)
    # Test runners report a test that skipped itself as passed.
    passed=$((passed > skipped ? passed - skipped : 0))
    if [ "$status" = 0 ]; then
        [ "$summaries" -gt 0 ] || passed=1
    elif [ "$status" = $SKIPPED ] && [ "${PEERMON_TESTS_REQUIRED:-}" != 1 ]; then
        skipped=$((skipped > 0 ? skipped : 1))
    elif [ "$failed" = 0 ]; then
        failed=1
    fi
    echo "$stage $((SECONDS - started)) $passed $failed $skipped" >>"$results"
    echo "== $stage took $((SECONDS - started)) s"
}

# Prints the summary and exits.
finish() {
    local stage seconds passed failed skipped all_passed=0 all_failed=0 all_skipped=0
    printf '\n%-20s %8s %7s %7s %8s\n' stage seconds passed failed skipped
    while read -r stage seconds passed failed skipped; do
        printf '%-20s %8d %7d %7d %8d\n' "$stage" "$seconds" "$passed" "$failed" "$skipped"
        sort -u "$logs/$stage.skipped" | sed 's/^/    skipped: /'
        [ "$failed" = 0 ] || echo "    see $logs/$stage.log; rerun with: $script $stage"
        ((all_passed += passed, all_failed += failed, all_skipped += skipped))
    done <"$results"
    printf '%-20s %8d\n' total $SECONDS
    if [ $((all_passed + all_failed + all_skipped)) = 0 ]; then
        echo "no test matches '${filters[*]}'"
        all_failed=1
    fi
    echo "$all_passed passed, $all_failed failed, $all_skipped skipped"
    exit $((all_failed > 0))
}
