// Wine reports a file's last modification as its creation time, so a store would take itself for a
// copy after every write. Preloaded into Wine, this library puts the real creation time there instead.
#define _GNU_SOURCE
#include <fcntl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

int fstatat(int directory, const char *path, struct stat *status, int flags) {
    if (syscall(SYS_newfstatat, directory, path, status, flags) != 0) return -1;
    struct statx extended;
    if (S_ISREG(status->st_mode) && statx(directory, path, flags, STATX_BTIME, &extended) == 0 &&
        (extended.stx_mask & STATX_BTIME)) {
        status->st_mtim.tv_sec = extended.stx_btime.tv_sec;
        status->st_mtim.tv_nsec = extended.stx_btime.tv_nsec;
    }
    return 0;
}

int fstat(int file, struct stat *status) { return fstatat(file, "", status, AT_EMPTY_PATH); }
int stat(const char *path, struct stat *status) { return fstatat(AT_FDCWD, path, status, 0); }
int lstat(const char *path, struct stat *status) { return fstatat(AT_FDCWD, path, status, AT_SYMLINK_NOFOLLOW); }
