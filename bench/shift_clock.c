/* Preloaded into a node, this sets its wall clock ahead by the seconds in the first eight bytes of the file that
   CLOCK_SHIFT_FILE names. Timeouts use the monotonic clock, and are not affected. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static _Atomic int64_t *seconds;
static int (*real)(clockid_t, struct timespec *);

__attribute__((constructor)) static void map_shift(void) {
    const char *path = getenv("CLOCK_SHIFT_FILE");
    int file = path ? open(path, O_RDONLY) : -1;

    seconds = mmap(NULL, sizeof *seconds, PROT_READ, MAP_SHARED, file, 0);
    if (seconds == MAP_FAILED) {
        abort();
    }
    close(file);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    if (!real) {
        real = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
    }

    int result = real(clock, time);
    if (result == 0 && clock == CLOCK_REALTIME && seconds) {
        time->tv_sec += atomic_load(seconds);
    }
    return result;
}
