// npm runs this after a local install and before packing, so installing from Git also builds the package.
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { build, main, root } from './steps.mjs'

await main(async () => {
  if (process.env.RAFTMQ_SKIP_BUILD === '1') return
  // Without development dependencies (npm ci --omit=dev), keep the existing build.
  if (existsSync(join(root, 'node_modules/typescript'))) await build()
}, 'npm run prepare: builds dist/ from src/ if TypeScript is installed')
