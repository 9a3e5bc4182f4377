/** Java clients that are too old for the driver (`java/OldClient.java`). */
import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { programClassPath, type Release } from '../../../testkit/java/maven.ts'
import { cacheDirectory, javaSources } from '../../../testkit/paths.ts'
import { runAndRead } from '../support/printed.ts'
import type { Context, Scenario } from '../support/scenario.ts'
import { createTopic } from '../support/topics.ts'

export async function runOldClient({ target }: Context, release: Release, ...rest: string[]) {
  const text = readFileSync(join(javaSources, 'OldClient.java'), 'utf8')
  const source = join(cacheDirectory(`source-${release}`), 'OldClient.java')
  writeFileSync(source, release === 'client-3.2' ? text.replaceAll('org.apache.', 'com.alibaba.') : text)
  return runAndRead({
    classPath: await programClassPath(release, source),
    main: 'interop.OldClient',
    arguments: [target.namesrv, ...rest],
  })
}

export async function checkOldClient(context: Context, release: Release): Promise<void> {
  const topic = context.name(release.replace('.', '-'))
  await createTopic(context, topic)
  const printed = await runOldClient(context, release, topic)
  assert.deepEqual(
    [...new Set(printed('sent'))],
    ['sync', 'async', 'delayed', 'ordered'].map((kind) => `${kind} SEND_OK`),
  )
  assert.deepEqual(printed('found'), ['sync'])
  assert.deepEqual(printed('received').sort(), ['async 0', 'delayed 0', 'one-way 0', 'sync 0', 'sync 1'])
  assert.deepEqual(printed('ordered'), ['step-0', 'step-1', 'step-2', 'step-3', 'step-4'])
}

export const oldClients: readonly Scenario[] = (['client-3.2', 'client-4.7'] as const).map((release) => ({
  name: `${release}: sync, async, one-way, delayed, ordered, tags, redelivery, query`,
  timeoutMs: 300_000,
  run: (context) => checkOldClient(context, release),
}))
