// npm start: installs and builds if necessary, then runs `raftmq up` with the given arguments (npm start -- --nodes 5).
import { join } from 'node:path'
import { build, exitWithParent, install, main, root, runNode } from './steps.mjs'

/** Exit codes of `raftmq up` for a start-up failure and a usage error. */
const STARTUP_FAILURES = new Set([1, 2])

await main(async (args) => {
  const isByNpm = process.env.npm_lifecycle_event === 'start'
  // Under npm, exit with npm's shell. When started directly (nohup, setsid), outlive the parent.
  if (isByNpm) exitWithParent()
  await install()
  await build()
  const code = await runNode(join(root, 'dist/cli/main.js'), ['up', ...args])
  // The error suggests `raftmq up` options, which npm would consume unless they follow `--`.
  if (isByNpm && STARTUP_FAILURES.has(code))
    console.error('Pass options to npm start after "--": npm start -- --dir other --port 20911')
  return code
})
