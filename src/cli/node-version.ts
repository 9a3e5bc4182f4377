/**
 * Why `running`, a version of Node.js, cannot run a package whose manifest says `engines`; undefined where it can. An older one
 * would say that some module lacks an export.
 */
export function nodeFault(running: string, engines: string): string | undefined {
  const [oldest = running] = /\d[\d.]*/.exec(engines) ?? []
  if (rank(running) >= rank(oldest)) return undefined
  return `Node.js ${oldest} or later is needed, and this is ${running}`
}

/** By hand: `localeCompare` would have every start wait for the tables of a language, and keep them. */
function rank(version: string): number {
  const [major = 0, minor = 0, patch = 0] = version.split('.').map((part) => Number.parseInt(part, 10))
  return (major * 1_000 + minor) * 1_000 + patch
}
