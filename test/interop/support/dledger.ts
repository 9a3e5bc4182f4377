import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type RaftmqProcess, spawnRaftmq } from '../../../testkit/raftmq-up.ts'
import { sendRaw } from '../../../testkit/raw-request.ts'
import { stop } from '../../../testkit/java/jvm.ts'
import { temporaryDirectory } from '../../../testkit/paths.ts'
import { freePorts } from '../../../testkit/ports.ts'
import { leaderAddress } from './raftmq.ts'
import { startStockNamesrv } from './stock.ts'
import type { Target } from './target.ts'

const group = 'RaftNode00'

/** RocketMQ's conf/dledger/broker-n*.conf examples, with test ports and directories. */
function sample(self: number, ports: { client: number; peer: number }, namesrv: string, directory: string): string {
  const peers = [0, 1, 2].map((i) => `n${i}-127.0.0.1:${ports.peer + i}`).join(';')
  return `
brokerClusterName = RaftCluster
brokerName=${group}
listenPort=${ports.client + 4 * self}
namesrvAddr=${namesrv}
storePathRootDir=${join(directory, `node0${self}`)}
storePathCommitLog=${join(directory, `node0${self}`, 'commitlog')}
enableDLegerCommitLog=true
dLegerGroup=${group}
dLegerPeers=${peers}
## must be unique
dLegerSelfId=n${self}
sendMessageThreadPoolNums=16
brokerIP1=127.0.0.1
`
}

/** Starts three RaftMQ nodes from RocketMQ's example files, with a stock name server. */
export async function startDledger(): Promise<Target> {
  const directory = temporaryDirectory('dledger')
  const namesrv = await startStockNamesrv()
  const ports = { client: (await freePorts(16)) + 2, peer: await freePorts(3) }
  const nodes: RaftmqProcess[] = []
  const output = (): string => nodes.map((node) => node.stderr()).join('\n')
  let closing = false
  const start = (self: number): void => {
    const file = join(directory, `broker-n${self}.conf`)
    const node = spawnRaftmq(['broker', '-c', file])
    node.child.once('exit', () => {
      if (!closing) start(self)
    })
    nodes[self] = node
  }
  const close = async (): Promise<void> => {
    closing = true
    await Promise.all(nodes.map(({ child }) => stop(child)))
    await namesrv.close()
    rmSync(directory, { recursive: true, force: true })
  }
  for (const self of [0, 1, 2]) {
    writeFileSync(join(directory, `broker-n${self}.conf`), sample(self, ports, namesrv.address, directory))
    start(self)
  }
  for (let i = 0; (await sendRaw(namesrv.address, 105, { topic: 'TBW102' })).code !== 0; i++) {
    if (i > 300) {
      await close()
      throw new Error(`the group did not register:\n${output()}`)
    }
    await new Promise((resolve) => setTimeout(resolve, 100))
  }
  return {
    name: 'raftmq',
    namesrv: namesrv.address,
    cluster: 'RaftCluster',
    brokers: [group],
    nodes: 3,
    output,
    async killLeader() {
      const port = Number((await leaderAddress(namesrv.address)).split(':')[1])
      nodes[(port - ports.client) / 4]?.child.kill('SIGKILL')
    },
    close,
  }
}
