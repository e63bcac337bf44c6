"""Sums 1 over all ranks with the MPI library that the argument names. ctypes needs no MPI headers."""

import ctypes
import sys

mpi = ctypes.CDLL(sys.argv[1], ctypes.RTLD_GLOBAL)
# MPI_INT, MPI_SUM and MPI_COMM_WORLD are addresses in Open MPI's ABI, and numbers in MPICH's.
if hasattr(mpi, "ompi_mpi_int"):
    handles = [mpi.ompi_mpi_int, mpi.ompi_mpi_op_sum, mpi.ompi_mpi_comm_world]
else:
    handles = [0x4C000405, 0x58000003, 0x44000000]
# A long message is spread over all interfaces that the library considers usable.
count = 300_000
ones, sums = (ctypes.c_int * count)(*[1] * count), (ctypes.c_int * count)()
assert mpi.MPI_Init(None, None) == 0
assert mpi.MPI_Allreduce(ones, sums, count, *handles) == 0
sys.stdout.write(f"sum {set(sums)}\n")
sys.stdout.flush()
assert mpi.MPI_Finalize() == 0
