# shellcheck shell=bash
# Runs Slurm on the hosts of tests/world/jobs/network.bash: the controller on host 1, and a node with two GPUs on hosts 3 to 5.
# It has no cgroups or accounting, so it does less for each job than a production installation.
export SLURM_CONF=$LAB_DIR/slurm/slurm.conf

start_slurm() {
    local root=$LAB_DIR/slurm host
    mkdir "$root" /run/munge
    cat >"$SLURM_CONF" <<END
ClusterName=lab
SlurmctldHost=node1($NET.1)
StateSaveLocation=$root/state
SlurmdSpoolDir=$root/%n
SlurmdPidFile=$root/%n.pid
ProctrackType=proctrack/linuxproc
SelectType=select/cons_tres
SelectTypeParameters=CR_Core
SlurmdParameters=config_overrides
GresTypes=gpu
NodeName=node[3-5] NodeAddr=$NET.[3-5] CPUs=4 Gres=gpu:2
PartitionName=lab Nodes=ALL Default=YES
END
    echo 'Name=gpu File=/run/nvidia[0-1]' >"$root/gres.conf"
    echo 'CgroupPlugin=cgroup/v1' >"$root/cgroup.conf"
    mknod /run/nvidia0 c 1 3
    mknod /run/nvidia1 c 1 3
    (umask 077 && head -c 128 /dev/urandom >"$root/munge.key")
    munged --key-file "$root/munge.key" --seed-file "$root/munge.seed" --log-file "$LAB_DIR/munged.log"
    slurmctld -L "$LAB_DIR/slurmctld.log"
    for host in 3 4 5; do on $host slurmd -L "$LAB_DIR/slurmd$host.log"; done
    eventually slurm_is_idle
}

slurm_is_idle() { [ "$(sinfo --noheader --format '%D %t')$(squeue --noheader)" = '3 idle' ]; }
