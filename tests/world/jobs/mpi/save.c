/* Runs until any rank gets TERM. Each rank then takes $1 seconds to write checkpoint.RANK, and exits with 0. */
#include <mpi.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static volatile sig_atomic_t is_signalled;

static void note_signal(int number) { is_signalled = number != 0; }

static void write_number(const char *name, int number) {
    FILE *file = fopen(name, "w");
    fprintf(file, "%d\n", number);
    fclose(file);
}

int main(int argc, char **argv) {
    char host[256], name[512];
    int rank, must_stop = 0;
    MPI_Init(&argc, &argv);
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    signal(SIGTERM, note_signal);
    gethostname(host, sizeof host);
    snprintf(name, sizeof name, "pid.%s.%d", host, getpid());
    write_number(name, getpid());

    while (!must_stop) {
        int own_signal = is_signalled;
        MPI_Allreduce(&own_signal, &must_stop, 1, MPI_INT, MPI_MAX, MPI_COMM_WORLD);
        usleep(100000);
    }

    for (unsigned left = atoi(argv[1]); left > 0;) left = sleep(left);
    snprintf(name, sizeof name, "checkpoint.%d", rank);
    write_number(name, rank);
    printf("saved\n");
    return MPI_Finalize();
}
