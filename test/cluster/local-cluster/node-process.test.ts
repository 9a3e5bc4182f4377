import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import { present } from '../../../src/lib/assert.ts'
import { ProcessCluster } from '../../../src/local-cluster/process-cluster.ts'
import { distDir } from '../../../testkit/paths.ts'
import { buildPackage } from '../../support/package-processes.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

beforeAll(buildPackage)

test('applies the environment and Node.js options of a restart to that run only', async () => {
  const dir = temporaryDirectory()
  const cluster = await ProcessCluster.start({ nodes: 1, dir, distDir, flush: 'sync', replication: 'sync' })
  onTestFinished(() => cluster.kill())
  const node = present(cluster.nodes[0], 'a node')
  const preload = "data:text/javascript,console.log('preloaded', process.env.MARKER)"
  for (const run of [{ execArgv: ['--import', preload], environment: { MARKER: 'once' } }, {}]) {
    await node.stop()
    node.start(run)
    await cluster.waitUntilServing()
  }
  expect(readFileSync(join(node.plan.dir, 'node.log'), 'utf8').match(/^preloaded.*/gm)).toEqual(['preloaded once'])
})
