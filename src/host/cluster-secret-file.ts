/** Loads and generates the cluster secret on this machine. */
import { randomBytes } from 'node:crypto'
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { CLUSTER_SECRET_VARIABLE, ClusterSecret } from '../lib/cluster-secret.ts'
import { errorMessage } from '../lib/errors.ts'
import { invalidOptions } from '../lib/options.ts'

/**
 * The secret in `clusterSecretFile`, else in `RAFTMQ_CLUSTER_SECRET`; undefined if neither is set.
 * @throws `OPTIONS_INVALID` if the one that is set is unreadable, empty or too short.
 */
export function loadClusterSecret(
  { clusterSecretFile: path }: { readonly clusterSecretFile: string },
  environment: Readonly<Record<string, string | undefined>> = process.env,
): ClusterSecret | undefined {
  if (path !== '') return new ClusterSecret(read(path), `clusterSecretFile ${path}`)
  const text = environment[CLUSTER_SECRET_VARIABLE]
  return text === undefined ? undefined : new ClusterSecret(text, `the environment variable ${CLUSTER_SECRET_VARIABLE}`)
}

function read(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch (error) {
    throw invalidOptions([`clusterSecretFile ${path} cannot be read: ${errorMessage(error)}`], error)
  }
}

/** The secret file of the local cluster in `dir`. */
export const localSecretFile = (dir: string): string => join(dir, 'cluster.secret')

/** Generates the secret of the local cluster in `dir`, unless it has one. */
export function ensureLocalSecret(dir: string): void {
  const path = localSecretFile(dir)
  if (existsSync(path)) return
  // Renamed into place: a crash must not leave an empty file, which would stop every later start.
  writeFileSync(`${path}.tmp`, `${randomBytes(32).toString('hex')}\n`, { mode: 0o600, flush: true })
  renameSync(`${path}.tmp`, path)
}
