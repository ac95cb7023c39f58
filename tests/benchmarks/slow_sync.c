// Makes each fsync and fdatasync of a program take longer, as on a cloud volume.
//
//   LD_PRELOAD=slow_sync.so SYNC_DELAY_US=1000 PROGRAM
//
// Syncs on different threads wait at the same time, as they do on a volume with a deep queue.
#define _GNU_SOURCE
#include <errno.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static struct timespec delay;

[[gnu::constructor]] static void read_delay(void) {
    const char *text = getenv("SYNC_DELAY_US");
    long micros = text ? atol(text) : 0;
    delay.tv_sec = micros / 1'000'000;
    delay.tv_nsec = micros % 1'000'000 * 1000;
}

static int sync_slowly(long call, int file) {
    struct timespec left = delay;
    while (nanosleep(&left, &left) == -1 && errno == EINTR) {}
    return (int)syscall(call, file);
}

int fsync(int file) { return sync_slowly(SYS_fsync, file); }

int fdatasync(int file) { return sync_slowly(SYS_fdatasync, file); }
