#!/bin/bash
# mpi_job NAME SECONDS STATUS: runs `job` as one rank on each host. Once all have started, it succeeds whatever becomes of
# them, as a script does that ends with `date`.
mpirun.openmpi /mnt/local/job "$@"
echo "$1" >>/tmp/lab/last_lines
[ "$(grep -c " start $1 " /tmp/lab/trace)" = "$PET_NNODES" ]
