# shellcheck shell=bash disable=SC1091,SC2016
# A shell from `run -t` keeps the active environment, although .bashrc initialises conda.
start_network 0
conda init --quiet bash
conda create --quiet --yes --offline --prefix /tmp/project
python -m venv --without-pip /tmp/venv
echo 'echo "$CONDA_PREFIX ${PATH%%:*} $(type -t conda)" >seen' >report

# shell_sees TEXT OPTION...
shell_sees() {
    rm -f seen
    { echo '. ./report; exit' && eventually test -s seen; } | SHELL=/bin/bash script -qc "peermon run -t ${*:2}" /dev/null
    same "$(<seen)" "$1 function"
}

eval "$(conda shell.bash hook)"
base=$CONDA_PREFIX
shell_sees "$base $base/bin"
conda activate /tmp/project
shell_sees '/tmp/project /tmp/project/bin'
CONDA_AUTO_ACTIVATE=true shell_sees '/tmp/project /tmp/project/bin' --export minimal -- bash
conda deactivate
conda deactivate
. /tmp/venv/bin/activate
shell_sees ' /tmp/venv/bin'
