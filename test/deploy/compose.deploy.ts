/** Starts the Compose cluster with the guide's command, and uses it from the host through the published ports. */
import { readFileSync } from 'node:fs'
import { afterAll, expect, test } from 'vitest'
import { AdminConnection } from '../../src/client/admin/base/connection.ts'
import { RequestCode } from '../../src/remoting/codes.ts'
import { commandsOf } from '../docs/pages.ts'
import { Load } from './load.ts'
import { compareModes, guideCommand, injectOtherFaults, killLeaderFiveTimes, stopAtFirstFailure } from './steps.ts'
import { doctorFindings, eventually, get, raftmq, run, shell } from './tools.ts'

const NAMESRV_ADDR = '127.0.0.1:9876;127.0.0.1:9877;127.0.0.1:9878'
const PROMETHEUS = 'http://127.0.0.1:9090/api/v1'

const load = new Load({ namesrv: NAMESRV_ADDR })
const compose = (line: string): Promise<string> => shell(`docker compose -f deploy/compose/compose.yaml ${line}`)

async function query(expression: string): Promise<{ metric: Record<string, string>; value: [number, string] }[]> {
  return JSON.parse(await get(`${PROMETHEUS}/query?query=${encodeURIComponent(expression)}`)).data.result
}

stopAtFirstFailure(() => compose('logs --tail=15'))
afterAll(() => load.close())

test("the guide's command builds the image and waits until every service is healthy", async () => {
  const command = `cd deploy/compose && ${guideCommand('containers.md', 'docker compose up')}`
  await shell(process.env['DEPLOY_USES_DIST'] === undefined ? command : command.replace(' --build', ''))
  const states = (await compose("ps --format '{{.Service}} {{.Health}}'")).trim().split('\n')
  expect(states.filter((state) => !state.endsWith(' healthy')).map((state) => state.trim())).toEqual(['network'])
})

test('doctor passes, on the host and in a container', async () => {
  await eventually(() => raftmq(['doctor']))
  await compose('exec -T console raftmq doctor')
})

test("the guide's commands run the image, and kill and start a node", async () => {
  const lines = [...commandsOf('containers.md', 'Image'), ...commandsOf('containers.md', 'Compose')]
  // The image has just been built, and Debian and conda-forge have no Grafana.
  const script = lines.filter((line) => !/^docker build|monitoring/.test(line)).join('\n')
  expect(await shell(script.replace(' --build', ''))).toContain('Usage: raftmq')
  await compose('up --wait')
})

test("the guide's command kills the leader five times", () => killLeaderFiveTimes('compose'))

test("the guide's command compares the modes", () => compareModes('compose', 4))

test('the group recovers from the other faults of verify', () =>
  injectOtherFaults('compose', undefined, ['isolate-leader', 'kill-lagging', 'stall-disk', 'power-loss']))

test('serves clients and the console on the host', async () => {
  await load.start()
  expect(await get('http://127.0.0.1:8090/')).toContain('<html')
  await eventually(async () => expect(await get('http://127.0.0.1:8090/api/v1/cluster')).toContain('broker-a'))
})

test('the official gRPC SDK sends through the published port', async () => {
  const script = `
      const producer = new (require('rocketmq-client-nodejs').Producer)({ endpoints: '127.0.0.1:8081', namespace: '', logger: console })
      producer.startup().then(() => producer.send({ topic: 'deploy', body: Buffer.from('gRPC') })).then(() => process.exit(0))`
  await eventually(() => run('timeout', ['60', process.execPath, '--input-type=commonjs', '--eval', script]))
})

test('a node is process 1, is unprivileged and applies its memory settings', async () => {
  expect(await compose('exec -T n0 cat /proc/1/status')).toMatch(/^Uid:\t1000\t/m)
  expect(await compose('exec -T n0 cat /proc/1/environ')).toContain('MALLOC_MMAP_THRESHOLD_=')
})

test('doctor warns of the missing authentication and nothing else', async () => {
  await eventually(async () => {
    // It also reports the losses that the comparison has caused in the async modes.
    const findings = (await doctorFindings({ NAMESRV_ADDR })).filter((finding) => !finding.includes('may be lost'))
    expect(findings).toEqual([
      expect.stringContaining('warning: the client port gives full access to anyone'),
      expect.stringContaining('warning: the name server lets anyone change routes'),
    ])
  })
})

test('the stable address keeps serving when the leader is killed', async () => {
  const leader = await load.leader()
  await compose(`kill ${leader}`)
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
  await compose(`start ${leader}`)
  await load.check('Compose, leader killed')
})

test('Prometheus scrapes every server, and every dashboard query returns data', async () => {
  // Debian and conda-forge have no Grafana.
  await compose('up --wait prometheus')
  // A small machine gives its nodes no I/O threads.
  const threads = 'services: { n2: { environment: { RAFTMQ_BROKER_IO_THREADS: 2 } } }'
  await compose(`-f - up --wait --no-deps n2 <<< '${threads}'`)
  await eventually(async () => expect(await query('up == 1')).toHaveLength(7))
  // Only a server with a CPU limit reports throttling.
  await run('docker', ['update', '--cpus', '1', (await compose('ps --quiet n0')).trim()])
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

test('the alerting rules detect the loss of a majority', async () => {
  const leader = await load.leader()
  const follower = leader === 'n0' ? 'n1' : 'n0'
  await compose(`kill ${leader} ${follower}`)
  await eventually(async () => {
    const active = (await query('ALERTS')).map(({ metric }) => metric['alertname'])
    expect(active).toEqual(expect.arrayContaining(['RaftmqNoLeader', 'RaftmqNodeDown']))
  })
  expect(await get(`${PROMETHEUS}/rules`)).not.toContain('"health":"err"')
})

test('a node without a majority fails its health check', async () => {
  const format = "ps --format '{{.Service}} {{.Health}}' n0 n1 n2"
  await eventually(async () => expect(await compose(format)).toMatch(/^n\d unhealthy\n$/), undefined, 2_000)
})
