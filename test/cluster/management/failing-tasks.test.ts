import { readFileSync } from 'node:fs'
import { expect, onTestFinished, test, vi } from 'vitest'
import { MessageHomes } from '../../../src/broker/messaging/outbox/homes.ts'
import { register } from '../../../src/cli/commands/cluster/doctor.ts'
import { Admin, PopConsumer, Producer } from '../../../src/client/index.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { systemRandom } from '../../../src/lib/prng.ts'
import { unusedPorts } from '../../../src/local-cluster/free-ports.ts'
import { runWith } from '../../support/terminal.ts'
import { until } from '../../support/until.ts'
import { startCluster } from '../../support/cluster.ts'

test('a POP redelivery that always fails is in the log, the metric of the alert and doctor, until it succeeds', async () => {
  const [port = 0] = await unusedPorts(1, systemRandom)
  const errors: object[] = []
  await using cluster = await startCluster({
    nodes: 1,
    properties: { metricsExporterType: 'PROM', metricsPromExporterPort: String(port) },
    log: { ...silentLog, error: (fields) => void errors.push(fields) },
  })
  const { namesrv } = cluster
  const alerts = readFileSync('deploy/prometheus/alerts.yml', 'utf8')
  const metric = /alert: RaftmqTaskFailing\n.*\((\w+)\) > 0\n/.exec(alerts)?.[1]
  const alerting = async (): Promise<string[]> => {
    const lines = (await (await fetch(`http://127.0.0.1:${port}/metrics`)).text()).split('\n')
    return lines.filter((line) => line.startsWith(`${metric}{`) && !line.endsWith(' 0'))
  }
  const doctor = async (): Promise<string> => (await runWith([register])(['doctor', '-n', namesrv])).out

  using admin = new Admin({ namesrv })
  await admin.createTopic({ topic: 't' })
  await using producer = new Producer({ namesrv })
  await producer.start()
  await producer.send({ topic: 't', body: 'x' })
  expect(await alerting()).toEqual([])

  const bug = vi.spyOn(MessageHomes.prototype, 'place').mockImplementation(() => {
    throw new TypeError('injected')
  })
  onTestFinished(() => bug.mockRestore())
  let deliveries = 0
  await using consumer = new PopConsumer({ namesrv, group: 'g', from: 'first', log: silentLog }).subscribe('t')
  void consumer.run(() => {
    if (++deliveries === 1) throw new Error('not now')
  })

  await until('the metric shows the task', async () => (await alerting()).length > 0)
  expect(await alerting()).toEqual([expect.stringContaining('task="pop-redelivery"')])
  expect(errors).toMatchObject([
    { task: 'pop-redelivery', reason: expect.stringMatching(/TypeError: injected\n +at /) },
  ])
  expect(await doctor()).toMatch(
    /error: the task pop-redelivery of broker-a n0 has been failing.*: injected\n +fix: This is a bug/,
  )

  bug.mockRestore()
  await until('the message is redelivered', () => deliveries === 2)
  await until('the metric clears', async () => (await alerting()).length === 0)
  expect(await doctor()).toMatch(/^ok +background tasks/m)
})
