import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { stop } from '../../../testkit/java/jvm.ts'
import { temporaryDirectory } from '../../../testkit/paths.ts'
import { freePorts } from '../../../testkit/ports.ts'
import { type RaftmqProcess, spawnRaftmq } from '../../../testkit/raftmq-up.ts'

export const PAIR = 'broker-b'

export type MasterRole = 'SYNC_MASTER' | 'ASYNC_MASTER'

/**
 * RocketMQ's conf/2m-2s-sync and conf/2m-2s-async examples for broker-b, with test ports and directories. 2m-noslave is
 * the async master alone.
 */
function sample(broker: string, role: MasterRole | 'SLAVE', port: number, directory: string): string {
  return `
brokerClusterName=DefaultCluster
brokerName=${broker}
brokerId=${role === 'SLAVE' ? 1 : 0}
deleteWhen=04
fileReservedTime=48
brokerRole=${role}
flushDiskType=ASYNC_FLUSH
listenPort=${port}
brokerIP1=127.0.0.1
bindAddress=127.0.0.1
storePathRootDir=${directory}
`
}

export interface PairNode {
  /** `host:port` for clients. */
  readonly address: string
  start(): void
  /** Kills, pauses or resumes the process. */
  signal(signal: 'SIGKILL' | 'SIGSTOP' | 'SIGCONT'): void
}

export interface Pair {
  readonly master: PairNode
  readonly slave: PairNode
  output(): string
  close(): Promise<void>
}

export interface PairDeps {
  readonly namesrv: string
  readonly masterRole: MasterRole
  readonly broker?: string | undefined
  /** Additional lines for both configuration files. */
  readonly more?: string
}

/** Prepares a RaftMQ master and slave without starting them. */
export async function makePair({ namesrv, masterRole, broker = PAIR, more = '' }: PairDeps): Promise<Pair> {
  const directory = temporaryDirectory('slaves')
  // Each node also uses listenPort + 1 for replication.
  const first = await freePorts(4)
  const runs: RaftmqProcess[] = []
  const node = (role: MasterRole | 'SLAVE', port: number): PairNode => {
    const file = join(directory, `${role}.properties`)
    writeFileSync(file, sample(broker, role, port, join(directory, role)) + `brokerFastFailureEnable=false\n${more}`)
    let run: RaftmqProcess | undefined
    return {
      address: `127.0.0.1:${port}`,
      start() {
        run = spawnRaftmq(['broker', '-c', file, '-n', namesrv])
        runs.push(run)
      },
      signal(signal) {
        run?.child.kill(signal)
      },
    }
  }
  return {
    master: node(masterRole, first),
    slave: node('SLAVE', first + 2),
    output: () => runs.map((run) => run.stderr()).join('\n'),
    async close() {
      for (const { child } of runs) child.kill('SIGCONT')
      await Promise.all(runs.map(({ child }) => stop(child)))
      rmSync(directory, { recursive: true, force: true })
    },
  }
}
