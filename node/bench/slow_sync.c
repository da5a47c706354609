// Makes a process's syncs slow, for commit.py. Load it with LD_PRELOAD.
//
// The variable SLOW_SYNC names a file of two 64-bit numbers, which all processes map. The first is the least duration
// of a sync in nanoseconds, and may change while they run. The second counts the syncs that had such a least duration.
//
// It sees only calls through libc: neither raw system calls, nor io_uring, nor writes with O_DSYNC.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static struct {
    _Atomic int64_t nanoseconds, count;
} *shared;

__attribute__((constructor)) static void map_file(void) {
    const char *path = getenv("SLOW_SYNC");
    int file = path ? open(path, O_RDWR) : -1;
    shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (shared == MAP_FAILED) {
        fprintf(stderr, "slow_sync: SLOW_SYNC must name a writable file\n");
        exit(1);
    }
    close(file);
}

static int slowly(long call, int file) {
    int64_t least = shared->nanoseconds;
    if (least == 0) {
        return (int)syscall(call, file);
    }
    shared->count++;
    struct timespec end;
    clock_gettime(CLOCK_MONOTONIC, &end);
    least += end.tv_nsec;
    end = (struct timespec){end.tv_sec + least / 1000000000, least % 1000000000};
    int result = (int)syscall(call, file);
    // Unlike nanosleep, this leaves errno as the sync set it.
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL) == EINTR) {
    }
    return result;
}

int fsync(int file) { return slowly(SYS_fsync, file); }
int fdatasync(int file) { return slowly(SYS_fdatasync, file); }
int syncfs(int file) { return slowly(SYS_syncfs, file); }
