# shellcheck shell=bash
# Runs the documented sweep, then sweeps that fail, time out, are mistyped and are interrupted.
export PYTHONPATH=/tmp # Use the installed package.
start_network 1 1
echo 'lr: 1' >config.yaml
cat >train.py <<'END'
import os, pathlib, socket, time
import hydra

@hydra.main(config_path=".", config_name="config", version_base=None)
def main(config):
    if config.lr == "hang":
        time.sleep(500)
    pathlib.Path(f"steps-{1 / config.lr:.0f}").write_text(f"{socket.gethostname()} {os.getenv('PEERMON_GPUS')}\n")
    # The first two runs must overlap.
    while len(list(pathlib.Path().glob("steps-*"))) < 2:
        time.sleep(0.1)

main()
END
sweep=(python train.py --multirun hydra/launcher=peermon)
# has_jobs COUNT STATE
has_jobs() { [ "$(peermon jobs --json --state "$2" | grep -o '"id"' | wc -l)" = "$1" ]; }

bash -e /tmp/example 2>errors
same "$(sort errors steps-*)" $'node3 0\nnode4 0'
test -e multirun/*/*/1/.hydra/config.yaml

exits 1 ZeroDivisionError "${sweep[@]}" lr=0,0.5,0.25 hydra.launcher.gpus_per_node=0 'hydra.launcher.options=[--exclude,node3]'
same "$(cat steps-2 steps-4)" $'node4 None\nnode4 None'
eventually has_jobs 1 failed
eventually has_jobs 4 'done'
peermon logs --failed | grep ZeroDivisionError
peermon jobs --failed | grep 'train lr=0 .*ZeroDivisionError'

# The name of this script is too long for a job, and its first attempt fails.
long_name=train_$(printf 'é%.0s' {1..30}).py
cp train.py "$long_name"
mkdir steps-5
exits 1 IsADirectoryError python "$long_name" --multirun hydra/launcher=peermon lr=0.2
exits 1 '' peermon wait 'train_*lr=0.2'
rmdir steps-5
peermon wait "$(peermon rerun 'train_*lr=0.2')"
test -s steps-5

# Without the launcher, Hydra prints advice after the exception.
exits 1 '' peermon wait "$(peermon run --detach --name single -- python train.py lr=0)"
peermon jobs | grep 'single .*ZeroDivisionError'

# Hydra 1.0 imports the plugin too, but lacks these names.
python - <<'END'
import hydra
hydra.__version__ = "1.0.7"
del hydra.core.utils.JobStatus, hydra.types.HydraContext
import hydra_plugins.peermon_launcher
assert "peermon" not in str(hydra.core.config_store.ConfigStore.instance().repo)
END

exits 1 TIMEOUT "${sweep[@]}" lr=hang hydra.launcher.timeout_min=0.05 hydra.launcher.name=slow
peermon jobs slow | grep timeout
exits 1 partition "${sweep[@]}" hydra.launcher.partition=gpu
exits 1 "no parameter 'partition'" "${sweep[@]}" +hydra.launcher.partition=gpu
exits 1 'expected a number' "${sweep[@]}" hydra.launcher.mem_gb=8G

env --default-signal=INT "${sweep[@]}" lr=hang +seed=1,2,3 &>interrupted &
eventually grep -qs '#2 is job' interrupted
eventually has_jobs 2 running
kill -INT $!
eventually has_jobs 3 cancelled
eventually free_gpus 2
