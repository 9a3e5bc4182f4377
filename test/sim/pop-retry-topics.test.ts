import { expect, test } from 'vitest'
import { simulatedDriver } from '../../sim/node/driver.ts'
import { runWithTimeout } from '../../sim/node/recovery-phase.ts'
import { PopClient } from '../../testkit/workloads/pop-client.ts'
import { idleGroup } from './scripted-requests.ts'

test('an administrator can delete a POP retry topic with a plus sign in its name', async () => {
  const { cluster, host, send, wait } = await idleGroup({ nodes: 3 }, (made) => {
    made.propertiesOf = () => ({ enableRetryTopicV2: 'true' })
  })
  const run = <T>(work: Promise<T>): Promise<T> => runWithTimeout(cluster, 20_000, 'a request completes', work)
  const options = { group: 'workers', topic: 'tasks', isOrdered: false, invisibleMs: 1_000 }
  await run(host.admin.createGroup(options.group))
  await send(options.topic, 'abandoned')
  await run(new PopClient(simulatedDriver(cluster, host), options).pop())
  await wait(3_000)
  expect(await run(host.admin.topics())).toContain('%RETRY%workers+tasks')
  await run(host.admin.deleteTopic('%RETRY%workers+tasks'))
  expect(await run(host.admin.topics())).not.toContain('%RETRY%workers+tasks')
})
