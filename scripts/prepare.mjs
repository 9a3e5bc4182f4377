// npm runs this after a local install and before packing, so installing from Git also builds the package.
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { setUp } from './setup.mjs'
import { main, root } from './steps.mjs'

await main(async () => {
  // `npx raftmq` runs this script too, and hides its output. The command then builds only what it needs.
  if (process.env.RAFTMQ_SKIP_BUILD === '1' || process.env.npm_command === 'exec') return
  // Without development dependencies (npm ci --omit=dev), keep the existing build.
  if (existsSync(join(root, 'node_modules/typescript'))) await setUp('release')
}, 'npm run prepare: builds dist/ from src/ if TypeScript is installed')
