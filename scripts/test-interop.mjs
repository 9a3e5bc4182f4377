// npm run test:interop -- [options]: stock RocketMQ clients against RaftMQ (test/interop/README.md).
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setUp } from './setup.mjs'
import { main, root, runNode, tool } from './steps.mjs'

const directory = join(root, 'node_modules/.cache/raftmq/interop/build')

await main(async (args) => {
  await setUp('tools', 'server')
  rmSync(directory, { recursive: true, force: true })
  const code = await runNode(tool('typescript', 'tsc'), ['-p', 'test/interop/tsconfig.json'])
  if (code !== 0) throw new Error('the interop harness does not compile')
  // The root package.json's "type" does not apply inside node_modules.
  writeFileSync(join(directory, 'package.json'), '{"type":"module"}\n')
  return runNode(join(directory, 'test/interop/main.js'), args)
})
