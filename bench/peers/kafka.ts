/** Kafka from Maven Central: three KRaft nodes that are both brokers and controllers. */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { join } from 'node:path'
import { freePorts } from '../../testkit/ports.ts'
import type { Contender, RunContext, Running } from './contender.ts'
import { javaProgram } from './java-load.ts'
import { acceptsConnections, type JavaServer, startJavaServer, waitUntilReady } from './java-server.ts'

const NODES = [0, 1, 2]
/** As in kafka-server-start.sh. */
const HEAP_MEGABYTES = 1_024

export const kafka: Contender = {
  load: () => javaProgram('kafka-4.4', 'KafkaEndToEnd', 'EndToEnd', 'Meter'),
  start,
}

async function start(run: RunContext): Promise<Running> {
  const first = await freePorts(2 * NODES.length)
  const broker = (n: number): string => `127.0.0.1:${first + n}`
  const controller = (n: number): string => `127.0.0.1:${first + NODES.length + n}`
  const launch = (n: number, main: string, args: (file: string) => readonly string[]): Promise<JavaServer> =>
    startJavaServer(run, {
      name: `kafka-${n}`,
      release: 'kafka-4.4',
      main,
      args,
      heapMegabytes: HEAP_MEGABYTES,
      properties: {
        'process.roles': 'broker,controller',
        'node.id': n,
        'controller.quorum.voters': NODES.map((id) => `${id}@${controller(id)}`).join(','),
        'controller.listener.names': 'CONTROLLER',
        listeners: `PLAINTEXT://${broker(n)},CONTROLLER://${controller(n)}`,
        'log.dirs': join(run.dir, `kafka-${n}`, 'data'),
        'auto.create.topics.enable': 'false',
        'offsets.topic.num.partitions': 1,
        'group.initial.rebalance.delay.ms': 0,
      },
    })
  const clusterId = `--cluster-id=${randomBytes(16).toString('base64url')}`
  for (const n of NODES) {
    const tool = await launch(n, 'kafka.tools.StorageTool', (file) => ['format', clusterId, '--config', file])
    const [code] = await once(tool.child, 'close')
    if (code !== 0) throw new Error(`failed to format the Kafka log directory: ${tool.output()}`)
  }
  const servers = await Promise.all(NODES.map((n) => launch(n, 'kafka.Kafka', (file) => [file])))
  const close = async (): Promise<void> => {
    // A controlled shutdown of all nodes would wait for a quorum.
    for (const { child } of servers) child.kill('SIGKILL')
    await Promise.all(servers.map(({ child }) => run.children.stop(child)))
  }
  try {
    await waitUntilReady(servers, async () =>
      (await Promise.all(NODES.map((n) => acceptsConnections(first + n)))).every(Boolean),
    )
  } catch (error) {
    await close()
    throw error
  }
  return {
    address: NODES.map(broker).join(','),
    nodes: () => Promise.resolve(servers.map(({ child: { pid = 0 } }) => ({ role: 'node', pid }))),
    output: () => servers.map((server) => server.output()).join('\n'),
    close,
  }
}
