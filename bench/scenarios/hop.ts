/** The cost of a stable address: the same client and cluster, connected directly and through each balancer. */
import { Producer } from '../../src/client/index.ts'
import { sleep, systemClock as clock } from '../../src/lib/clock.ts'
import { nodeSockets, type Sockets } from '../../src/net/sockets.ts'
import { SendLoad, type SendReport } from '../../src/tools/load/send-load.ts'
import { haproxyCommand, hasHaproxy } from '../../testkit/haproxy.ts'
import { stop } from '../../testkit/java/jvm.ts'
import { freePorts } from '../../testkit/ports.ts'
import { raftmqUp, type UpNode } from '../../testkit/raftmq-up.ts'
import { IN_FLIGHT } from '../load/loads.ts'
import { type Bench, Samples, type Scenario } from '../scenario.ts'

const portOf = (address = ''): number => Number(address.slice(address.lastIndexOf(':') + 1))

/** Our client avoids the hop, so its connections to nodes are redirected to `port`. */
async function measure(bench: Bench, namesrv: string, port: number, inFlight: number): Promise<SendReport> {
  const sockets: Sockets = {
    ...nodeSockets,
    connect: (to, connected) => nodeSockets.connect(to.port === portOf(namesrv) ? to : { ...to, port }, connected),
  }
  const message = { topic: 'hop', body: Buffer.alloc(128, 'x') }
  const producer = new Producer({ namesrv, sockets, maxInFlight: inFlight })
  await producer.start()
  try {
    await producer.send(message)
    const load = new SendLoad({ clock, producers: [producer], inFlight, message: () => message })
    await sleep(clock, bench.isQuick ? 200 : 2_000)
    load.resetStats()
    await sleep(clock, bench.isQuick ? 500 : 4_000)
    const report = load.report()
    await load.stop()
    return report
  } finally {
    await producer.close()
  }
}

export const hop: Scenario = {
  name: 'hop',
  title: 'sends directly to the leader, through the balancer of `raftmq up` and through HAProxy; sync flush, 128 B',
  async run(bench) {
    const samples = new Samples()
    const cluster = await raftmqUp({
      dir: bench.dir,
      stableAddress: true,
      spawn: (...args) => bench.children.start(...args),
    })
    const leader: UpNode | undefined = cluster.nodes.find(({ role }) => role === 'leader')
    const paths = new Map([
      ['direct', portOf(leader?.address)],
      ['raftmq up', portOf(cluster.groups[0]?.stableAddress)],
    ])
    const bind = `127.0.0.1:${await freePorts(1)}`
    // The nodes share an address, so all three entries are the leader, checked at its metrics port.
    const nodes = cluster.nodes.map(() => leader?.address ?? '')
    const {
      command: [program = '', ...args],
      env,
    } = haproxyCommand({ bind, nodes, healthPort: portOf(leader?.address) + 3, statusPort: await freePorts(1) })
    const haproxy = hasHaproxy()
      ? bench.children.start(program, args, { env: { ...process.env, ...env }, stdio: 'ignore' })
      : undefined
    if (haproxy !== undefined) paths.set('HAProxy', portOf(bind))
    try {
      for (let round = 1; round <= bench.rounds; round++) {
        for (const [name, port] of paths) {
          samples.add(
            `${name}: p50, one in flight`,
            'ms',
            (await measure(bench, cluster.namesrv, port, 1)).latencyMs.p50,
          )
          samples.add(
            `${name}: throughput`,
            '/s',
            (await measure(bench, cluster.namesrv, port, IN_FLIGHT)).acksPerSecond,
          )
        }
        bench.log(`round ${round}`)
      }
    } finally {
      if (haproxy !== undefined) await stop(haproxy)
      await cluster.stop()
    }
    return { metrics: samples.metrics, notes: haproxy === undefined ? ['HAProxy is not installed'] : [] }
  },
}
