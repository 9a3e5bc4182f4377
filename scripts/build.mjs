import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { setUp } from './setup.mjs'
import { main, root } from './steps.mjs'

const USAGE = 'npm run build [-- PART...]: builds dist/, or only these parts: server, console, release'

await main((args) => {
  if (args.includes('--help')) return console.log(USAGE)
  if (args.includes('--prepare')) return prepare()
  return setUp(...(args.length > 0 ? args : ['release']))
})

/** npm runs this after a local install and before packing, so installing from Git also builds the package. */
async function prepare() {
  // `npx raftmq` runs it too, and hides its output. The command then builds only what it needs.
  if (process.env.RAFTMQ_SKIP_BUILD === '1' || process.env.npm_command === 'exec') return
  // Without development dependencies (npm ci --omit=dev), keep the existing build.
  if (existsSync(join(root, 'node_modules/typescript'))) await setUp('release')
}
