/** Formats errors as concise messages for the command line. */
import { errorCode, errorMessage } from '../lib/errors.ts'
import { escapeLines } from '../lib/printable.ts'

interface SystemErrorDetails {
  readonly path: string
  readonly address: string
  readonly message: string
}

/** An operation on a descriptor, such as fsync, has neither a path nor an address. The system's message names it. */
const permissionDenied = ({ path, address, message }: SystemErrorDetails): string =>
  `permission denied: ${path || address || message}`

const systemErrors: Readonly<Record<string, (details: SystemErrorDetails) => string>> = {
  EADDRINUSE: ({ address }) => `address already in use: ${address}`,
  EADDRNOTAVAIL: ({ address }) => `cannot listen on ${address}: the address is not assigned to this machine`,
  EACCES: permissionDenied,
  EPERM: permissionDenied,
  EROFS: ({ path }) => `${path} is on a read-only file system`,
  ENOENT: ({ path }) => `${path} does not exist`,
  ENOTDIR: ({ path }) => `a component of the path ${path} is not a directory`,
  EISDIR: ({ path }) => `${path === '' ? 'the path' : path} is a directory, not a file`,
  EEXIST: ({ path }) => `${path} already exists`,
  ENOSPC: ({ path }) => `no space left on device${path === '' ? '' : `: ${path}`}`,
  EMFILE: () => 'out of file descriptors: raise the limit (ulimit -n)',
  ECONNREFUSED: ({ address }) => `connection refused: ${address}`,
  ENOTFOUND: ({ address }) => `host not found: ${address}`,
  ETIMEDOUT: ({ address }) => `connection timed out: ${address}`,
  LEVEL_LOCKED: ({ path }) => `the directory is locked by another process${path === '' ? '' : `: ${path}`}`,
}

/**
 * Describes an error in one line (one per invalid option), with readable text for system error codes. With `verbose`,
 * returns the stack traces of the error and its causes instead.
 */
export function describeError(thrown: unknown, verbose = false): string {
  return escapeLines(verbose && thrown instanceof Error ? stacks(thrown) : describeBriefly(thrown))
}

function describeBriefly(thrown: unknown): string {
  const described = describeSystem(thrown)
  if (described !== undefined) return described
  const message = errorMessage(thrown)
  const cause = thrown instanceof Error ? thrown.cause : undefined
  const causeText = describeSystem(cause)
  if (causeText === undefined) return message
  // Replace the raw system message in place, or append the description if the message omits it.
  const raw = errorMessage(cause)
  const address = addressOf(cause)
  if (errorCode(cause) === 'EADDRINUSE' && address !== '' && message.replace(raw, '').includes(address)) {
    // Do not repeat the address.
    return message.replace(raw, 'the port is in use by another process')
  }
  return message.includes(raw) ? message.replace(raw, causeText) : `${message}: ${causeText}`
}

function describeSystem(thrown: unknown): string | undefined {
  const describe = systemErrors[errorCode(thrown) ?? '']
  return describe?.({ path: stringProperty(thrown, 'path'), address: addressOf(thrown), message: errorMessage(thrown) })
}

function addressOf(thrown: unknown): string {
  const host = stringProperty(thrown, 'address') || stringProperty(thrown, 'hostname')
  const port = stringProperty(thrown, 'port')
  return port === '' ? host : `${host}:${port}`
}

function stringProperty(thrown: unknown, key: string): string {
  if (typeof thrown !== 'object' || thrown === null) return ''
  const value = new Map<string, unknown>(Object.entries(thrown)).get(key)
  return typeof value === 'string' || typeof value === 'number' ? String(value) : ''
}

function stacks(error: Error): string {
  const stack = error.stack ?? error.message
  return error.cause instanceof Error ? `${stack}\ncaused by ${stacks(error.cause)}` : stack
}
