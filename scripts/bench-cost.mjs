// Runs `npm run bench -- cost` (bench/method.md).
import { spawnSync } from 'node:child_process'
import { isAbsolute, join } from 'node:path'
import { installTool } from './external-tools.mjs'
import { setUp } from './setup.mjs'
import { root } from './steps.mjs'

export async function benchCost(args) {
  await setUp('tools')
  const node = args.includes('--help') ? process.execPath : countingTools()
  const { build } = await import('rolldown')
  const dir = join(root, 'node_modules/.cache/raftmq/cost')
  // Bundled like the server: under valgrind, hundreds of modules would take longer to load than the workload to run.
  await build({
    input: ['main', 'driver', 'counted', 'threads'].map((name) => join(root, `bench/cost/${name}.ts`)),
    platform: 'node',
    external: (id) => !id.startsWith('.') && !isAbsolute(id) && id !== 'zod/mini',
    output: { dir, cleanDir: true, chunkFileNames: '[name].mjs', entryFileNames: '[name].mjs' },
  })
  return spawnSync(node, [join(dir, 'main.mjs'), ...args], { stdio: 'inherit' }).status ?? 1
}

function countingTools() {
  installTool('valgrind')
  return installTool('counted-node')
}
