/* Sums 1 over all ranks, and prints the sum, the host and the variables that the arguments name. */
#include <mpi.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* A long message is spread over all interfaces that the library considers usable. */
#define COUNT 300000

static int ones[COUNT], sums[COUNT];

int main(int argc, char **argv) {
    char host[256], line[4096];
    MPI_Init(&argc, &argv);
    for (int i = 0; i < COUNT; i++) ones[i] = 1;
    MPI_Allreduce(ones, sums, COUNT, MPI_INT, MPI_SUM, MPI_COMM_WORLD);

    gethostname(host, sizeof host);
    int length = snprintf(line, sizeof line, "%d %s", sums[COUNT - 1], host);
    for (int i = 1; i < argc; i++) {
        const char *value = getenv(argv[i]);
        length += snprintf(line + length, sizeof line - length, " %s", value ? value : "unset");
    }

    /* One write, so that the ranks' lines do not mix. */
    line[length] = '\n';
    if (write(STDOUT_FILENO, line, length + 1) < 0) return 1;

#ifdef MPICH
    /* Over TCP, MPICH 4.0 hangs if one rank finalizes while another is still inside an MPI call. */
    MPI_Barrier(MPI_COMM_WORLD);
    sleep(2);
#endif
    return MPI_Finalize();
}
