/* Preloaded to shift a process's clocks. CLOCK_SHIFT_SECONDS shifts the wall clock; the times of files stay correct, as on NFS.
 * Each byte in the file $SUSPEND_MARKER puts the wall clock and the boot clock an hour ahead, as a suspend does. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    int (*original)(clockid_t, struct timespec *) = dlsym(RTLD_NEXT, "clock_gettime");
    const char *seconds = getenv("CLOCK_SHIFT_SECONDS");
    const char *marker = getenv("SUSPEND_MARKER");
    struct stat status;
    int result = original(clock, time);

    if (result == 0 && clock == CLOCK_REALTIME && seconds != NULL) {
        time->tv_sec += atol(seconds);
    }
    if (result == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_BOOTTIME) && marker != NULL && stat(marker, &status) == 0) {
        time->tv_sec += 3600 * status.st_size;
    }
    return result;
}
