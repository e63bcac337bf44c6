# Completion for bash of autoMPIgen; made from the parser's definitions by tests/it/completion_files.rs.

# _autoMPIgen_command COMMAND: what may follow it, and which of its options want a value.
_autoMPIgen_command() {
    case $1 in
    'autoMPIgen') commands='' options='-n --num --n -i --info -v --verbose -I --ip --IP -s --slots -q --quantify -x --cpus --exact --format --print-include --no-pending --wait -c --cpu -m --mem -r --random --policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --exclude-self --max-age --min --strict --seed --explain -p --port --socket --version -h --help' valued='-n --num --n -s --slots --format --policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --max-age --min --seed -p --port --socket' ;;
    esac
}

# _autoMPIgen_values PLACE: what may stand there, and what stands between several, or before one: `at`.
_autoMPIgen_values() {
    case $1 in
    'autoMPIgen --policy') values='balanced cpu mem random classic' ;;
    'autoMPIgen --format') values='openmpi mpich intel slurm pbs hosts deepspeed torchrun ray dask parallel' ;;
    'autoMPIgen --exclude') values=$(_autoMPIgen_hosts "${daemon[@]}") at=, ;;
    'autoMPIgen --where') values=$(_autoMPIgen_run query --words where "${daemon[@]}") ;;
    'autoMPIgen --pool') values=$(_autoMPIgen_run query --words pool) ;;
    'autoMPIgen ARGUMENT' | 'autoMPIgen --socket') files=yes ;;
    esac
}

# The program that was typed, or the one beside it, or the one in PATH.
_autoMPIgen_run() {
    local program=${COMP_WORDS[0]/#\~/$HOME}
    program=${program%/*}/peermon
    [[ -x $program ]] || program=peermon
    timeout 1 "$program" "$@" 2>/dev/null
}

# Those of the daemon's table; nothing where none answers.
_autoMPIgen_hosts() {
    _autoMPIgen_run query --all --output names "$@"
}

_autoMPIgen_ssh_hosts() {
    _autoMPIgen_run net hosts
    _autoMPIgen_hosts
    compgen -A hostname
}

_autoMPIgen() {
    local command='autoMPIgen' words=() last=0 word i before='' kept='' option='' place='' daemon=()
    local commands='' options='' valued='' values='' files='' at=''
    # bash takes words apart at these.
    for ((i = 0; i <= COMP_CWORD; i++)); do
        word=${COMP_WORDS[i]}
        if ((i > 1)) && [[ $word == [=:@]* || (${words[last]} == *[=:@] && $word != -*) ]]; then
            words[last]+=$word
        else
            last=${#words[@]}
            words[last]=$word
        fi
    done
    _autoMPIgen_command "$command"
    for ((i = 1; i < last; i++)); do
        word=${words[i]}
        if [[ $option ]]; then
            case $option in -p | --port | --socket) daemon=("$option" "$word") ;; esac
            option=''
        elif [[ $word == -- ]]; then
            place=--
            break
        elif [[ $word == --port=* || $word == --socket=* ]]; then
            daemon=("$word")
        elif [[ $word == -* ]]; then
            [[ " $valued " != *" $word "* ]] || option=$word
        elif [[ " $commands " == *" $word "* ]]; then
            command+=" $word"
            _autoMPIgen_command "$command"
        fi
    done
    # What bash replaces is the second argument; what stands before it in the word, it leaves as it is.
    word=${2-${COMP_WORDS[COMP_CWORD]}}
    [[ $word != [=:]* ]] || word=''
    kept=${words[last]%"$word"}
    word=${words[last]}
    if [[ $option ]]; then
        place=$option
    elif [[ $place == -- ]]; then
        files=yes
    elif [[ $word == --*=* ]]; then
        place=${word%%=*} before=${word%%=*}= word=${word#*=}
    elif [[ $word == -* ]]; then
        values=$options
    else
        place=ARGUMENT values=$commands
    fi
    _autoMPIgen_values "$command $place"
    if [[ $at && $word == *"$at"* ]]; then
        before+=${word%"$at"*}$at word=${word##*"$at"}
    fi
    COMPREPLY=()
    # bash has its own way with files; it can be asked for where a person types.
    if [[ $files ]] && compopt -o default 2>/dev/null; then
        return
    fi
    while IFS= read -r word; do
        word=$before$word
        COMPREPLY+=("${word#"$kept"}")
    done < <(if [[ $files ]]; then compgen -f -- "$word"; else compgen -W "$values" -- "$word"; fi)
}

complete -o nosort -F _autoMPIgen 'autoMPIgen' 2>/dev/null || complete -F _autoMPIgen 'autoMPIgen'
