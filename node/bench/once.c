// What a broker would gain by writing large batches once, as an LD_PRELOAD. IT LOSES THEIR DATA: for BENCHMARKS.md only.
//
//   cc -O2 -shared -fPIC -o /tmp/once.so once.c && LD_PRELOAD=/tmp/once.so python3 cluster.py throughput 3 BROKER
//
// A large write to a ring goes to the end of one of three files that stand for a shard's segments. Those are synced, and then one page
// of the ring, which stands for the extent frames of design.md section 3. A large write to a real segment only makes it longer.
#define _GNU_SOURCE
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { SEGMENTS = 3, LARGE = 256 << 10, PAGE = 4096 };

// Of a journal's thread. `unsynced` has a bit for each segment.
static __thread int segments[SEGMENTS], writes, unsynced;
static __thread const void *block;
static __thread off_t block_at;

ssize_t pwrite64(int file, const void *bytes, size_t len, off_t at) {
    char link[64], path[PATH_MAX] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (len >= LARGE && readlink(link, path, sizeof path - 1) < 0) {
        return -1;
    }
    if (strstr(path, ".log")) {
        return ftruncate(file, at + len) ? -1 : (ssize_t)len;
    }
    if (!strstr(path, ".ring")) {
        return syscall(SYS_pwrite64, file, bytes, len, at);
    }
    int nth = writes++ % SEGMENTS;
    if (!segments[nth]) {
        *strrchr(path, '/') = 0;
        segments[nth] = open(path, O_TMPFILE | O_WRONLY | O_DIRECT, 0600);
    }
    unsynced |= 1 << nth;
    block = bytes;
    block_at = at;
    return write(segments[nth], bytes, len);
}

int fdatasync(int file) {
    for (int nth = 0; nth < SEGMENTS; nth++) {
        if (unsynced >> nth & 1 && syscall(SYS_fdatasync, segments[nth])) {
            return -1;
        }
    }
    if (unsynced && syscall(SYS_pwrite64, file, block, PAGE, block_at) != PAGE) {
        return -1;
    }
    unsynced = 0;
    return syscall(SYS_fdatasync, file);
}
