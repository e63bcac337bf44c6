/* An MPI job in lockstep: every rank computes, and then all exchange a number.
 *
 *     job STEP_MICROSECONDS SECONDS [COMMAND]
 *
 * Each rank first runs COMMAND. Prints the mean time of a step in milliseconds. */
#include <mpi.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

static double cpu_microseconds(void) {
    struct timespec now;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return now.tv_sec * 1e6 + now.tv_nsec / 1e3;
}

static void compute(long iterations) {
    volatile double sum = 0;
    while (iterations-- > 0) sum += 1.0;
}

/* Reading the clock while computing would make the scheduler preempt the rank sooner. */
static long iterations_for(double microseconds) {
    const long sample = 5000000;
    double start = cpu_microseconds();
    compute(sample);
    return (long)(sample * microseconds / (cpu_microseconds() - start));
}

int main(int argc, char **argv) {
    int rank, steps = 0;
    double elapsed = 0;
    MPI_Init(&argc, &argv);
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    long iterations = iterations_for(atof(argv[1]));
    MPI_Allreduce(MPI_IN_PLACE, &iterations, 1, MPI_LONG, MPI_MAX, MPI_COMM_WORLD);
    if (argc > 3 && system(argv[3]) != 0) MPI_Abort(MPI_COMM_WORLD, 1);

    MPI_Barrier(MPI_COMM_WORLD);
    double start = MPI_Wtime();
    for (; elapsed < atof(argv[2]); steps++) {
        compute(iterations);
        elapsed = MPI_Wtime() - start;
        MPI_Allreduce(MPI_IN_PLACE, &elapsed, 1, MPI_DOUBLE, MPI_MAX, MPI_COMM_WORLD);
    }

    if (rank == 0) printf("%.4f\n", elapsed * 1e3 / steps);
    return MPI_Finalize();
}
