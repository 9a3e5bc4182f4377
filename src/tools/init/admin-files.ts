/** What other commands read from the output directory of `raftmq init`. */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

export const DEFAULT_DIRECTORY = 'raftmq-config'
export const ADMIN_USER = 'admin'
export const FAULTS_FILE = 'faults.properties'

/**
 * The environment variables with which the administrator reaches the cluster, as `admin/env.sh` sets them.
 * @throws if `root` is not an output directory of `raftmq init`.
 */
export function adminEnvironment(root: string): Readonly<Record<string, string>> & { readonly NAMESRV_ADDR: string } {
  const paths = ['admin/env.sh', 'admin/password', FAULTS_FILE].map((name) => join(root, name))
  const missing = paths.find((path) => !existsSync(path))
  if (missing !== undefined) {
    throw new Error(`${missing} does not exist: name the directory of "raftmq init", or run "raftmq init --update"`)
  }
  const read = (name: string): string => readFileSync(join(root, 'admin', name), 'utf8')
  const caPath = join(root, 'admin/ca.pem')
  return {
    NAMESRV_ADDR: /NAMESRV_ADDR=['"]?([^\s'"]*)/.exec(read('env.sh'))?.[1] ?? '',
    RAFTMQ_ACCESS_KEY: ADMIN_USER,
    RAFTMQ_SECRET_KEY: read('password').trim(),
    ...(existsSync(caPath) && { RAFTMQ_TLS_CA: caPath }),
  }
}
