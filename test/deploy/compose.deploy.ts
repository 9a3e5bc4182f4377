/** Runs the services that `docker-compose config` renders, and uses them from the "host" through the published ports. */
import { readFileSync } from 'node:fs'
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest'
import { AdminConnection } from '../../src/client/admin/base/connection.ts'
import { present } from '../../src/lib/assert.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { Load } from './load.ts'
import { type Container, Site } from './site.ts'
import { doctorFindings, eventually, get, has, plan, repository, run } from './tools.ts'

interface Service {
  readonly image: string
  readonly command: readonly string[]
  readonly network_mode?: string
  readonly environment?: Record<string, string>
  readonly healthcheck?: { readonly test: readonly string[] }
  readonly ports?: readonly { host_ip: string; published: string; target: number }[]
  readonly volumes?: readonly { type: string; source: string; target: string; read_only?: boolean }[]
}

const NAMESRV_ADDR = '127.0.0.1:9876;127.0.0.1:9877;127.0.0.1:9878'
const PROMETHEUS = 'http://127.0.0.1:9090/api/v1'
/** This machine's programs stand in for these images. Grafana is not run. */
const THIRD_PARTY = ['haproxy', 'prometheus']

async function query(expression: string): Promise<{ metric: Record<string, string>; value: [number, string] }[]> {
  return JSON.parse(await get(`${PROMETHEUS}/query?query=${encodeURIComponent(expression)}`)).data.result
}

describe.skipIf(plan.canRun !== true || !has('docker-compose', ...THIRD_PARTY))('Compose', () => {
  let site: Site
  let services: Record<string, Service>
  const containers = new Map<string, Container>()
  const load = new Load({ namesrv: NAMESRV_ADDR })
  const container = (name: string): Container => present(containers.get(name), name)

  const waitUntilHealthy = async (): Promise<void> => {
    for (const [name, { healthcheck, environment }] of Object.entries(services)) {
      if (healthcheck === undefined) continue
      const command = ['netns', 'exec', container(name).spec.host.name, process.execPath, ...healthcheck.test.slice(2)]
      await eventually(() => run('ip', command, environment))
    }
  }

  beforeAll(async () => {
    const flags = ['--file=deploy/compose/compose.yaml', '--profile=monitoring', 'config', '--format=json']
    services = JSON.parse(await run('docker-compose', flags)).services
    site = new Site()
    const host = site.host('compose')
    for (const { host_ip: address, published, target } of services['network']?.ports ?? []) {
      await site.forward(address, Number(published), () => ({ host: host.ip, port: target }))
    }
    for (const [name, service] of Object.entries(services)) {
      if (name === 'network' || name === 'grafana') continue
      if (service.network_mode !== 'service:network') throw new Error(`${name} has its own network`)
      const mounts = (service.volumes ?? []).map(({ type, source, target, read_only: isReadOnly }) => ({
        source: type === 'volume' ? site.volume(source) : source,
        target,
        isWritable: isReadOnly !== true,
      }))
      const program = THIRD_PARTY.includes(name) && { build: repository, args: [name, ...service.command] }
      const env = service.environment ?? {}
      containers.set(name, site.start({ name, host, env, mounts, args: service.command, ...program }))
    }
  })
  beforeEach(({ onTestFailed }) => onTestFailed(() => console.log(site.logs())))
  afterAll(async () => {
    await load.close()
    await site.close()
  })

  test('becomes healthy, and serves clients and the console on the host', async () => {
    await waitUntilHealthy()
    await load.start()
    expect(await eventually(() => get('http://127.0.0.1:8090/'))).toContain('<html')
    await eventually(async () => expect(await get('http://127.0.0.1:8090/api/v1/cluster')).toContain('broker-a'))
  })

  test('the official gRPC SDK sends through the published port', async () => {
    const script = `
      const producer = new (require('rocketmq-client-nodejs').Producer)({ endpoints: '127.0.0.1:8081', namespace: '', logger: console })
      producer.startup().then(() => producer.send({ topic: 'deploy', body: Buffer.from('gRPC') })).then(() => process.exit(0))`
    await eventually(() => run('timeout', ['60', process.execPath, '--input-type=commonjs', '--eval', script]))
  })

  test('a node is process 1, and in the image it is unprivileged and applies its memory settings', () => {
    const { pid } = container('n0')
    const read = (file: string): string => readFileSync(`/proc/${pid}/${file}`, 'utf8')
    expect(read('status')).toMatch(/^NSpid:.*\t1$/m)
    if (plan.image === undefined) return
    expect(read('status')).toMatch(/^Uid:\t1000\t/m)
    expect(read('environ')).toContain('MALLOC_MMAP_THRESHOLD_=')
  })

  test('doctor reports the missing authentication and nothing else', async () => {
    await eventually(async () =>
      expect(await doctorFindings({ NAMESRV_ADDR })).toEqual([
        expect.stringContaining('error: the client port gives anyone full access'),
        expect.stringContaining('error: the name server lets anyone change routes'),
      ]),
    )
  })

  test('the stable address keeps serving when the leader is killed', async () => {
    const leader = await load.leader()
    await container(leader).stop('SIGKILL')
    await load.progress()
    const connection = new AdminConnection({ namesrv: NAMESRV_ADDR })
    try {
      // A route as stock clients request it.
      const route = await connection.namesrv({ code: RequestCode.GET_ROUTEINFO_BY_TOPIC, header: { topic: 'deploy' } })
      expect(route.body.toString()).toMatch(/0"?:"127\.0\.0\.1:10911"/)
    } finally {
      connection.close()
    }
    for (const port of [10_911, 10_909]) await eventually(() => load.sendThrough(`127.0.0.1:${port}`))
    containers.set(leader, site.start(container(leader).spec))
    await waitUntilHealthy()
  })

  test('Prometheus scrapes every server, and every dashboard query returns data', async () => {
    await eventually(async () => expect(await query('up == 1')).toHaveLength(7))
    // The counter of rejections has no series before the first one.
    await eventually(async () => {
      await load.sendThrough('127.0.0.1:10911', 'no/such/topic').catch(() => undefined)
      expect(await query('raftmq_rejections_total{reason=~".*(ILLEGAL|INVALID|TOPIC).*"}')).not.toEqual([])
    })
    const { panels }: { panels: { targets?: { expr: string }[] }[] } = JSON.parse(
      readFileSync('deploy/grafana/raftmq.json', 'utf8'),
    )
    const expressions = panels.flatMap(({ targets = [] }) => targets.map(({ expr }) => expr))
    expect(expressions.length).toBeGreaterThan(30)
    for (const expression of expressions) {
      const expanded = expression.replaceAll('$__rate_interval', '5m').replaceAll(/\$(?:cluster|group)/g, '.*')
      await eventually(async () => {
        const values = (await query(expanded)).map(({ value }) => Number(value[1]))
        expect(values.some(Number.isFinite), expanded).toBe(true)
      })
    }
  })

  test('no acknowledged message was lost', async () => {
    console.log(`Compose, leader killed: ${await load.verify()}`)
  })

  test('the alerting rules detect the loss of a majority', async () => {
    const leader = await load.leader()
    const follower = leader === 'n0' ? 'n1' : 'n0'
    await Promise.all([leader, follower].map((name) => container(name).stop('SIGKILL')))
    await eventually(async () => {
      const active = (await query('ALERTS')).map(({ metric }) => metric['alertname'])
      expect(active).toEqual(expect.arrayContaining(['RaftmqNoLeader', 'RaftmqNodeDown']))
    })
    expect(await get(`${PROMETHEUS}/rules`)).not.toContain('"health":"err"')
  })
})
