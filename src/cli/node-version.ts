/**
 * Returns an error message if the running Node.js version is older than `engines` requires. Without this check, old
 * versions fail with an obscure missing-export error.
 */
export function nodeVersionError(running: string, engines: string): string | undefined {
  const [minimum = running] = /\d[\d.]*/.exec(engines) ?? []
  if (versionNumber(running) >= versionNumber(minimum)) return undefined
  return `Node.js ${minimum} or later is required, found ${running}`
}

/** Avoids `localeCompare`, which would load ICU collation data on every start. */
function versionNumber(version: string): number {
  const [major = 0, minor = 0, patch = 0] = version.split('.').map((part) => Number.parseInt(part, 10))
  return (major * 1_000 + minor) * 1_000 + patch
}
