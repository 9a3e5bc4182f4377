/** The release `raftmq` of the chart, for the suites that run on Kubernetes. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ApplicationOptions } from './applications.ts'
import { Load } from './load.ts'
import { eventually, sandbox, shell } from './tools.ts'

export const DOMAIN = 'default.svc.cluster.local'
export const CA_FILE = join(sandbox('SCRATCH'), 'ca.crt')
export const WAIT = '--wait --timeout=15m'
const NAMESRV_ADDR = [0, 1, 2].map((index) => `raftmq-namesrv-${index}.raftmq-nodes.${DOMAIN}:9876`).join(';')

const secret = async (name: string, key: string): Promise<string> =>
  atob(JSON.parse(await shell(`kubectl get secret ${name} -o json`)).data[key])

/** One line for each pod of the release, with its name and the fields of a JSONPath template. */
export async function pods(fields: string): Promise<string[]> {
  const template = `{range .items[*]}{.metadata.name} ${fields}{"\\n"}{end}`
  return (await shell(`kubectl get pods -l app.kubernetes.io/instance=raftmq -o jsonpath='${template}'`))
    .trim()
    .split('\n')
}

export const podOf = (id: string): string => `raftmq-broker-a-${id.slice(1)}`
export const waitUntilReady = (pod: string): Promise<string> =>
  eventually(() => shell(`kubectl wait --for=condition=Ready pod/${pod}`))

export const describeRelease = (): Promise<string> =>
  shell(`kubectl get pods,pvc; kubectl get events --field-selector type=Warning | tail -n 20
    kubectl logs -l app.kubernetes.io/instance=raftmq --prefix --tail=15`)

/** Reads the release's secrets. Returns a load that has not started, its credentials, and the variables of the CLI. */
export async function connect(): Promise<{
  load: Load
  access: ApplicationOptions['access']
  environment: Record<string, string>
}> {
  const ca = await secret('raftmq-tls', 'ca.crt')
  writeFileSync(CA_FILE, ca)
  const secretKey = await secret('raftmq-auth', 'admin-password')
  const access = { namesrv: NAMESRV_ADDR, accessKey: 'admin', secretKey, tls: { ca } }
  return {
    load: new Load(access),
    access,
    environment: { NAMESRV_ADDR, RAFTMQ_ACCESS_KEY: 'admin', RAFTMQ_SECRET_KEY: secretKey, RAFTMQ_TLS_CA: CA_FILE },
  }
}
