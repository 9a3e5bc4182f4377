/** What a comparison of a running group checks and keeps before it starts. */
import { readdirSync, readFileSync, utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { keepEarlierResults } from '../../../src/cli/support/compare-directory.ts'
import { Admin } from '../../../src/client/index.ts'
import { systemClock } from '../../../src/lib/clock.ts'
import { abandonedTopics } from '../../../src/tools/compare/abandoned-topics.ts'
import { checkDisks } from '../../../src/tools/compare/disks.ts'
import { FakeCluster } from '../../support/fake-broker.ts'
import { statusOf } from '../../support/node-status.ts'
import { opened } from '../../support/open.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

test.each([
  [41, 252, 'consumed', undefined],
  [41, 1_000, 'consumed', undefined],
  [41, 1_000, 'false', undefined],
  [1, 10, 'consumed', undefined],
  [50, 252, 'true', undefined],
  [41, 252, 'true', 'stops 5.0 GB before 85%, above which the group deletes unconsumed messages'],
  [4, 252, 'consumed', 'is 98% full, and a comparison stops 5.0 GB before it is full'],
])('a disk with %i of %i GiB free and cleanFileForciblyEnable=%s: %s', (free, total, deletes, refusal) => {
  const commitLogDirCapacity = `Total : ${total}.0 GiB, Free : ${free}.0 GiB.`
  const node = statusOf({}, { commitLogDiskRatio: 1 - free / total, commitLogDirCapacity })
  const check = (): void => checkDisks([node], 'broker-a', { forciblyPercent: 85, deletes })
  if (refusal === undefined) check()
  else expect(check).toThrow(refusal)
})

test("a topic is abandoned only if it is a comparison's, and neither grows nor is deleted", async () => {
  const fake = opened(await FakeCluster.start())
  const [idle = '', growing = '', deleted = ''] = [1, 2, 3].map((step) => `raftmq-compare-1700000000000-7-${step}`)
  for (const topic of [idle, growing, deleted, 'raftmq-compare-mine']) fake.createTopic(topic, 1)
  const meanwhile = (): void => {
    fake.put(growing, 0, 'more')
    fake.topics.delete(deleted)
  }
  const deps = { admin: opened(new Admin({ namesrv: fake.namesrv })), clock: systemClock, quietMs: 1, print: meanwhile }
  expect(await abandonedTopics({ ...deps, broker: 'broker-b' })).toEqual([])
  expect(await abandonedTopics({ ...deps, broker: 'broker-a' })).toEqual([idle])
})

test('earlier results are kept, even two of the same time', () => {
  const dir = temporaryDirectory()
  expect(keepEarlierResults(dir)).toBeUndefined()
  for (const text of ['first', 'second']) {
    writeFileSync(join(dir, 'compare.html'), text)
    utimesSync(join(dir, 'compare.html'), 0, 0)
    keepEarlierResults(dir)
  }
  expect(readdirSync(dir).map((name) => [name, readFileSync(join(dir, name, 'compare.html'), 'utf8')])).toEqual([
    ['1970-01-01T00-00-00', 'first'],
    ['1970-01-01T00-00-00-2', 'second'],
  ])
})
