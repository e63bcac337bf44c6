# Offers the output of `peermon $1` for the daemon that the command line selects. The rest are compadd options.
(( $+functions[_peermon_output] )) ||
_peermon_output() {
    local option
    local -a candidates daemon
    for option in -p --port --socket; do
        [[ -z ${opt_args[$option]} ]] || daemon=($option ${opt_args[$option]})
    done
    candidates=(${(f)"$(timeout 1 peermon ${=1} $daemon 2>/dev/null)"})
    shift
    compadd "$@" -a candidates
}

(( $+functions[_peermon_hosts] )) ||
_peermon_hosts() {
    _peermon_output 'query --all --output names' "$@"
}

(( $+functions[_peermon_ssh_hosts] )) ||
_peermon_ssh_hosts() {
    local -a hosts
    compset -P '*@'
    hosts=(${(f)"$(timeout 1 peermon net hosts 2>/dev/null; timeout 1 peermon query --all --output names 2>/dev/null)"})
    compadd "$@" -a hosts
    _hosts "$@"
}

# _peermon_words [COMPADD OPTION]... KIND: offers the output of `peermon query --words KIND`.
(( $+functions[_peermon_words] )) ||
_peermon_words() {
    _peermon_output "query --words ${@[-1]}" "${@[1,-2]}"
}

# _peermon_jobs [COMPADD OPTION]... KIND: offers the ids and names of jobs.
(( $+functions[_peermon_jobs] )) ||
_peermon_jobs() {
    _peermon_output "jobs --words ${@[-1]}" "${@[1,-2]}"
}

# [USER]@POOL, or the program if it follows -- directly.
(( $+functions[_peermon_target] )) ||
_peermon_target() {
    if [[ $words[CURRENT-1] == -- ]]; then
        _command_names -e
    else
        compset -P '*@' && _peermon_words "$@" pool
    fi
}

