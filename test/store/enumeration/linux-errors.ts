/** The errors that Linux's manual pages list for the system calls behind each step of `MemoryFileSystem`. */
import type { Operation } from '../../../testkit/disk/memory-file-system.ts'

const codes = (...lists: string[]): readonly string[] => [...new Set(lists.join(' ').split(' '))]

/** path_resolution(7), and what any call can get from a failing disk or a network file system. */
const PATH = 'EIO EACCES ELOOP ENAMETOOLONG ENOENT ENOTDIR ENOMEM ESTALE'
const SPACE = 'ENOSPC EDQUOT'
const DESCRIPTORS = 'EMFILE ENFILE'
const OPEN = 'EBUSY EFBIG EINTR EINVAL EISDIR ENODEV ENXIO EOPNOTSUPP EOVERFLOW EPERM EROFS ETXTBSY EAGAIN'
const FSYNC = 'EIO EBADF EINTR EINVAL EROFS'

const LINUX_ERRORS: Readonly<Record<Operation, readonly string[]>> = {
  open: codes(DESCRIPTORS, PATH, OPEN),
  create: codes(SPACE, 'EEXIST EACCES EROFS'),
  // stat(2), statfs(2), getdents(2) with its open(2), and close(2), which reports failed writes on NFS.
  inspect: codes(PATH, SPACE, DESCRIPTORS, 'EBADF EINTR EINVAL ENOSYS EOVERFLOW'),
  pread: codes('EIO EAGAIN EBADF EINTR EINVAL EISDIR ENOMEM ENXIO EOVERFLOW ESPIPE'),
  // The first durable write to a file opens a second descriptor.
  writev: codes(SPACE, DESCRIPTORS, 'EIO EAGAIN EBADF EFBIG EINTR EINVAL ENOMEM ENXIO EOVERFLOW EPERM EROFS ESPIPE'),
  truncate: codes(SPACE, 'EIO EACCES EBADF EFBIG EINTR EINVAL EPERM EROFS ETXTBSY'),
  // The end of the same call fails instead, which also loses the pages.
  startSync: [],
  fdatasync: codes(SPACE, FSYNC),
  mkdir: codes(SPACE, DESCRIPTORS, PATH, 'EEXIST EINVAL EMLINK EPERM EROFS'),
  rename: codes(SPACE, PATH, 'EBUSY EEXIST EINVAL EISDIR EMLINK ENOTEMPTY EPERM EROFS EXDEV'),
  // A copy-on-write file system needs space to remove a name.
  unlink: codes(SPACE, PATH, 'EBUSY EISDIR EPERM EROFS'),
  fsyncDirectory: codes(SPACE, DESCRIPTORS, PATH, FSYNC),
}

/** The store repeats a call after the first two, and has special cases for the others. */
const USUAL = new Set(['ENOSPC', 'EMFILE', 'EIO', 'ENOENT'])

/** `DISK_ERRORS=all` selects every error, which takes three times as long. */
export const errorsOf = (operation: Operation): readonly string[] =>
  LINUX_ERRORS[operation].filter((code) => process.env['DISK_ERRORS'] === 'all' || USUAL.has(code))
