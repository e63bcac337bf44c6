# shellcheck shell=bash
# Runs the documented example, then submitit_scenario.py from outside the working directory.
export PYTHONPATH=/tmp # Use the installed package.
start_network 1
same "$(python /tmp/example 2>&1)" '[1024, 9]'
mkdir src
mv /tmp/scenario.py src
echo 'ANSWER = 42' >src/sibling.py
python src/scenario.py
eventually free_gpus 1
