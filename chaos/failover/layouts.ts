/** The configurations in which `deployment.ts` can run the servers. */
import { randomBytes } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseEnv } from 'node:util'
import { runRaftmq } from '../../testkit/raftmq-up.ts'
import type { Configuration, Machine, Setup } from './configuration.ts'
import { CLIENT_HOST, PORT } from './hosts.ts'
import { controllerMode } from './rocketmq.ts'

export const STABLE_NAME = 'mq.test'

/** No authentication or TLS, the real disk, and one name server that no fault affects. */
function plain(_dir: string, machines: readonly Machine[]): Configuration {
  const namesrv = `${CLIENT_HOST}:${PORT.namesrv}`
  const env = { NAMESRV_ADDR: namesrv, RAFTMQ_CLUSTER_SECRET: randomBytes(32).toString('hex') }
  const broker = ({ id, name, disk }: Machine): Setup => ({
    env,
    properties: [
      'brokerName=broker-a',
      `brokerIP1=${name}`,
      `namesrvAddr=${namesrv}`,
      `storePathRootDir=${disk.path}`,
      'enableDLegerCommitLog=true',
      `dLegerSelfId=${id}`,
      `dLegerPeers=${machines.map((peer) => `${peer.id}-${peer.name}:${PORT.peer}`).join(';')}`,
    ].join('\n'),
  })
  return { namesrv, nameServers: [{ properties: '', env }], broker, proxyEnv: env, adminEnv: { NAMESRV_ADDR: namesrv } }
}

/** The files of `raftmq init`: authentication, TLS and a name server beside each node. The disks can hang and fill. */
async function documented(dir: string, machines: readonly [Machine, ...Machine[]]): Promise<Configuration> {
  const names = machines.map(({ name }) => name)
  const out = join(dir, 'config')
  await runRaftmq(['init', '--hosts', names.join(), '--tls-names', STABLE_NAME, '--out', out])
  for (const { disk } of machines) disk.mount()
  const installed = ({ name, disk }: Machine, file: string): Setup => ({
    env: disk.env,
    properties: readFileSync(join(out, 'hosts', name, file), 'utf8')
      .replaceAll('/etc/raftmq', join(out, 'hosts', name))
      .replaceAll('/var/lib/raftmq', disk.path),
  })
  const namesrv = names.map((name) => `${name}:${PORT.namesrv}`).join(';')
  const passwordFile = join(out, 'admin/password')
  const caFile = join(out, 'admin/ca.pem')
  return {
    namesrv,
    access: { username: 'admin', password: readFileSync(passwordFile, 'utf8').trim(), caFile },
    nameServers: machines.map((machine) => ({ machine, ...installed(machine, 'namesrv.properties') })),
    broker: (machine) => installed(machine, 'broker-a.properties'),
    proxyEnv: parseEnv(installed(machines[0], 'proxy.env').properties),
    adminEnv: {
      NAMESRV_ADDR: namesrv,
      RAFTMQ_ACCESS_KEY: 'admin',
      RAFTMQ_SECRET_KEY_FILE: passwordFile,
      RAFTMQ_TLS_CA: caFile,
    },
  }
}

interface Layout {
  readonly configure: (
    dir: string,
    machines: readonly [Machine, ...Machine[]],
  ) => Configuration | Promise<Configuration>
  readonly usesDns: boolean
  /** Otherwise only a run with the client `java-stable` has one. */
  readonly alwaysHasStableAddress: boolean
  /** Two proxies behind HAProxy, instead of one to which its client connects directly. */
  readonly balancesProxies: boolean
  /** Starts a server again after it has exited by itself, as systemd does. */
  readonly isSupervised: boolean
}

export const LAYOUTS = {
  plain: {
    configure: plain,
    usesDns: false,
    alwaysHasStableAddress: false,
    balancesProxies: true,
    isSupervised: false,
  },
  documented: {
    configure: documented,
    usesDns: true,
    alwaysHasStableAddress: true,
    balancesProxies: false,
    isSupervised: true,
  },
  rocketmq: {
    configure: controllerMode,
    usesDns: false,
    alwaysHasStableAddress: false,
    balancesProxies: false,
    isSupervised: false,
  },
} as const satisfies Record<string, Layout>
export type LayoutName = keyof typeof LAYOUTS
