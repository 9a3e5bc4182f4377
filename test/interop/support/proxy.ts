/** Runs RocketMQ's proxy in front of a target, for gRPC clients. */
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { startJava, stop } from '../../../testkit/java/jvm.ts'
import { classPath } from '../../../testkit/java/maven.ts'
import { temporaryDirectory } from '../../../testkit/paths.ts'
import { freePorts } from '../../../testkit/ports.ts'
import { PATIENCE_MS } from './scenario.ts'
import type { Target } from './target.ts'

export interface Proxy {
  /** `host:port` for clients. */
  readonly endpoint: string
  output(): string
  close(): Promise<void>
}

/** Starts the proxy in cluster mode with default settings, except for names, ports and `overrides`. */
export async function startProxy(
  target: Pick<Target, 'cluster' | 'namesrv'>,
  overrides: Readonly<Record<string, string | boolean>> = {},
): Promise<Proxy> {
  const home = temporaryDirectory('proxy')
  const port = await freePorts(2)
  mkdirSync(join(home, 'conf'))
  const configuration = {
    proxyMode: 'CLUSTER',
    rocketMQClusterName: target.cluster,
    proxyClusterName: target.cluster,
    namesrvAddr: target.namesrv,
    grpcServerPort: port,
    remotingListenPort: port + 1,
    ...overrides,
  }
  writeFileSync(join(home, 'conf/rmq-proxy.json'), JSON.stringify(configuration))
  const child = startJava({
    classPath: await classPath('proxy-5.5'),
    main: 'org.apache.rocketmq.proxy.ProxyStartup',
    heapMegabytes: 512,
    home,
    environment: { RMQ_PROXY_HOME: home },
  })
  let output = ''
  const close = async (): Promise<void> => {
    await stop(child)
    rmSync(home, { recursive: true, force: true })
  }
  try {
    await new Promise<void>((resolve, reject) => {
      const fail = (reason: string): void => reject(new Error(`RocketMQ's proxy ${reason}:\n${output}`))
      const timer = setTimeout(() => fail(`did not start within ${PATIENCE_MS} ms`), PATIENCE_MS)
      child.once('exit', (code) => {
        clearTimeout(timer)
        fail(`exited with code ${code}`)
      })
      for (const stream of [child.stdout, child.stderr]) {
        stream?.on('data', (chunk: Buffer) => {
          output = (output + chunk.toString()).slice(-65_536)
          if (!output.includes('rocketmq-proxy startup successfully')) return
          clearTimeout(timer)
          resolve()
        })
      }
    })
  } catch (error) {
    await close()
    throw error
  }
  return { endpoint: `127.0.0.1:${port}`, output: () => output, close }
}
