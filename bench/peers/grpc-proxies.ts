/** `raftmq proxy` against RocketMQ's proxy, with the same SDK and the same kind of broker group behind them. */
import type { ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { Admin } from '../../src/client/index.ts'
import { classPath, missingTool, programClassPath } from '../../testkit/java/maven.ts'
import { checkout } from '../../testkit/paths.ts'
import { freePorts } from '../../testkit/ports.ts'
import { raftmqProgram, runRaftmq } from '../../testkit/raftmq-up.ts'
import { eventually } from '../children.ts'
import { TOPIC, withGroup } from '../group.ts'
import { rssMegabytesOf } from '../process-usage.ts'
import { type Bench, Samples, type Scenario } from '../scenario.ts'
import { acceptsConnections, OPENS } from './java-server.ts'

/** Each returns the command that starts a proxy with the configuration file `config`. */
const proxies: Readonly<Record<string, (config: string, home: string) => Promise<readonly string[]>>> = {
  'raftmq proxy': async (config) => [process.execPath, raftmqProgram(), 'proxy', '-pc', config],
  // RocketMQ's start script reserves 4 GB. This heap grows only as needed.
  'RocketMQ proxy': async (config, home) => [
    'java',
    '-Xms64m',
    '-Xmx1g',
    '-XX:+UseG1GC',
    ...OPENS,
    `-Duser.home=${home}`,
    '-cp',
    await classPath('proxy-5.5'),
    'org.apache.rocketmq.proxy.ProxyStartup',
    '-pc',
    config,
  ],
}

export const grpcProxies: Scenario = {
  name: 'grpc',
  title: "raftmq proxy and RocketMQ's proxy with the Java gRPC SDK over TLS, 1 KiB",
  async run(bench) {
    const missing = await missingTool()
    if (missing !== undefined) return { skipped: `${missing} is not installed` }
    const samples = new Samples()
    for (let round = 0; round < bench.rounds; round++) {
      for (const name of Object.keys(proxies))
        await withGroup(bench, {}, ({ namesrv }) => measure(bench, name, namesrv, samples))
    }
    return { metrics: samples.metrics, notes: [] }
  },
}

async function measure(bench: Bench, name: string, namesrv: string, samples: Samples): Promise<void> {
  const admin = new Admin({ namesrv })
  const group = `${TOPIC}-group`
  await Promise.all([admin.createTopic({ topic: TOPIC, queues: 4 }), admin.createGroup(group)]).finally(() =>
    admin.close(),
  )
  // Otherwise the group would start at the end of each queue.
  await runRaftmq(['group', 'reset', '-n', namesrv, group, '-t', TOPIC, '--to', 'first'])
  const home = mkdtempSync(join(bench.dir, 'proxy-'))
  const port = await freePorts(2)
  const proxy = await startProxy(bench, name, home, { namesrvAddr: namesrv, grpcServerPort: port })
  try {
    if (!(await eventually(() => acceptsConnections(port), { withinMs: 120_000, everyMs: 200 })))
      throw new Error(`${name} did not start`)
    const path = await programClassPath('grpc-5.2', join(checkout, 'bench/java/GrpcLoad.java'))
    const seconds = bench.isQuick ? ['2', '2'] : ['30', '10']
    const args = ['-Xmx512m', `-Duser.home=${home}`, '-cp', path, 'GrpcLoad', `127.0.0.1:${port}`, TOPIC, ...seconds]
    const load = bench.children.start('java', args, { stdio: ['ignore', 'pipe', 'inherit'] })
    const [output, [code]] = await Promise.all([load.stdout === null ? '' : text(load.stdout), once(load, 'exit')])
    if (code !== 0) throw new Error(`the load generator exited with code ${String(code)} against ${name}`)
    const [sends, acks, failures] = (output.trim().split('\n').at(-1) ?? '').split(' ').map(Number)
    samples.add(`${name}: send`, '/s', sends)
    samples.add(`${name}: receive and acknowledge`, '/s', acks)
    samples.add(`${name}: failed requests`, '', failures)
    samples.add(`${name}: RSS`, 'MB', rssMegabytesOf(proxy.pid ?? 0))
  } finally {
    await bench.children.stop(proxy)
  }
}

async function startProxy(
  { children }: Bench,
  name: string,
  home: string,
  settings: { readonly namesrvAddr: string; readonly grpcServerPort: number },
): Promise<ChildProcess> {
  mkdirSync(join(home, 'conf'))
  const config = join(home, 'conf/rmq-proxy.json')
  const rest = { rocketMQClusterName: 'DefaultCluster', remotingListenPort: settings.grpcServerPort + 1 }
  writeFileSync(config, JSON.stringify({ ...settings, ...rest }))
  const [command = '', ...args] = (await proxies[name]?.(config, home)) ?? []
  const env = { ...process.env, ROCKETMQ_HOME: home, RMQ_PROXY_HOME: home }
  return children.start(command, args, { cwd: home, env, stdio: 'ignore' })
}
