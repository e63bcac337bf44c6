# Bash completion for autoMPIgen, generated from the parser's definitions by tests/it/repository/completion_files.rs.

# _autoMPIgen_command COMMAND: sets its subcommands, its options, and the options that take a value.
_autoMPIgen_command() {
    case $1 in
    'autoMPIgen') commands='' options='-n --num --n -i --info -v --verbose -I --ip --IP -s --slots -q --quantify -x --cpus --exact --format --print-include --no-pending --wait -c --cpu -m --mem -r --random --policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --exclude-self --max-age --min --strict --seed --explain -p --port --socket --version -h --help' valued='-n --num --n -s --slots --format --policy --cpu-delta --mem-delta --exclude --where --pool --gpu --mem-free --cores --max-age --min --seed -p --port --socket' ;;
    esac
}

# _autoMPIgen_values PLACE: sets the candidates for an option or argument. `at` is the character that may precede one.
_autoMPIgen_values() {
    case $1 in
    'autoMPIgen --policy') values='balanced cpu mem random classic' ;;
    'autoMPIgen -s' | 'autoMPIgen --slots') values='cores gpus' ;;
    'autoMPIgen --format') values='openmpi mpich intel slurm pbs hosts deepspeed torchrun ray dask parallel' ;;
    'autoMPIgen --exclude') values=$(_autoMPIgen_hosts "${daemon[@]}") at=, ;;
    'autoMPIgen --gpu') values=$(_autoMPIgen_run query --words gpu "${daemon[@]}") ;;
    'autoMPIgen --pool') values=$(_autoMPIgen_run query --words pool "${daemon[@]}") ;;
    'autoMPIgen --where') values=$(_autoMPIgen_run query --words where "${daemon[@]}") ;;
    'autoMPIgen ARGUMENT1' | 'autoMPIgen --socket') files=yes ;;
    esac
}

# Runs the peermon next to the program that was typed, or else the one in PATH.
_autoMPIgen_run() {
    local program=${COMP_WORDS[0]/#\~/$HOME}
    program=${program%/*}/peermon
    [[ -x $program ]] || program=peermon
    timeout 1 "$program" "$@" 2>/dev/null
}

# Prints the known hosts, or nothing if no daemon answers.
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
    local commands='' options='' valued='' values='' files='' programs='' at='' arguments=0
    local redirection='^[0-9&]*[<>]+[|&]?$'
    # Rejoin the words that bash split at =, : and @. An @ after a space starts a new word.
    for ((i = 0; i <= COMP_CWORD; i++)); do
        word=${COMP_WORDS[i]}
        if ((i > 1)) && [[ $word == [=:]* || ($word == @* && ${COMP_LINE-} == *"${words[last]}@"*) ||
            (${words[last]} == *[=:@] && $word != -*) ]]; then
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
            place=-- arguments=$((last - i - 1))
            break
        elif [[ $word == --port=* || $word == --socket=* ]]; then
            daemon=("$word")
        elif [[ $word == -* ]]; then
            [[ " $valued " != *" $word "* ]] || option=$word
        elif [[ " $commands " == *" $word "* ]]; then
            command+=" $word"
            _autoMPIgen_command "$command"
        else
            arguments=$((arguments + 1))
        fi
    done
    # Bash replaces only the text in the second argument, and keeps the part of the word before it.
    word=${2-${COMP_WORDS[COMP_CWORD]}}
    [[ $word != [=:]* ]] || word=''
    kept=${words[last]%"$word"}
    word=${words[last]}
    if [[ $word =~ $redirection ]]; then
        place='' files=yes word='' kept=''
    elif [[ ${words[last - 1]} =~ $redirection ]]; then
        place='' files=yes
    elif [[ $option ]]; then
        place=$option
    elif [[ $place == -- ]]; then
        files=yes
    elif [[ $word == --*=* ]]; then
        place=${word%%=*} before=${word%%=*}= word=${word#*=}
    elif [[ $word == -* ]]; then
        values=$options
    else
        place=ARGUMENT$((arguments + 1)) values=$commands
    fi
    _autoMPIgen_values "$command $place"
    if [[ $at && $word == *"$at"* ]]; then
        before+=${word%"$at"*}$at word=${word##*"$at"}
    fi
    COMPREPLY=()
    if [[ $programs ]]; then
        if ((arguments == 0)) && [[ $word != */* ]]; then
            mapfile -t COMPREPLY < <(compgen -c -- "$word" | sort -u)
            return
        fi
        files=yes
    fi
    # In an interactive shell, leave file names to readline, which also quotes them.
    if [[ $files ]] && compopt -o default 2>/dev/null; then
        return
    fi
    while IFS= read -r word; do
        word=$before$word
        COMPREPLY+=("${word#"$kept"}")
    done < <(if [[ $files ]]; then compgen -f -- "$word"; else compgen -W "$values" -- "$word"; fi)
}

complete -o nosort -F _autoMPIgen 'autoMPIgen' 2>/dev/null || complete -F _autoMPIgen 'autoMPIgen'
