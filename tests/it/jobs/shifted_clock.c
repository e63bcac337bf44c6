/* Preloaded to shift a process's wall clock by CLOCK_SHIFT_DAYS. The times of files stay correct, as on NFS. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <time.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    int (*original)(clockid_t, struct timespec *) = dlsym(RTLD_NEXT, "clock_gettime");
    const char *days = getenv("CLOCK_SHIFT_DAYS");
    int result = original(clock, time);

    if (result == 0 && clock == CLOCK_REALTIME && days != NULL) {
        time->tv_sec += atol(days) * 24 * 3600;
    }
    return result;
}
