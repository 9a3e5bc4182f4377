#!/usr/bin/env node
// The `raftmq` command. npm links a command only if its file exists, so this cannot be a product of the build.
import { existsSync } from 'node:fs'
import './node-version.cjs'

const USAGE_EXIT_CODE = 2

// Only a clone has the scripts. It installs and builds what the command needs.
if (existsSync(new URL('../scripts/setup.mjs', import.meta.url))) {
  const { main } = await import('../scripts/steps.mjs')
  const { setUp } = await import('../scripts/setup.mjs')
  const parent = process.ppid
  await main((args) => {
    const command = args.find((arg) => !arg.startsWith('-'))
    const servesConsole = ['up', 'console'].includes(command) && !args.includes('--no-console')
    return servesConsole ? setUp('server', 'console') : setUp('server')
  })
  process.on('exit', (code) => {
    // npm takes the option in `npm start --nodes 1` for its own, and passes on only the value.
    if (code === USAGE_EXIT_CODE && process.env.npm_lifecycle_event === 'start') {
      console.error('To pass options, run the command itself: npx raftmq up --help')
    }
  })
  // npm was ended during the build, and its shell did not pass the signal on.
  if (process.env.npm_lifecycle_event !== undefined && process.ppid !== parent) process.exitCode = 1
}
if (!process.exitCode) await import('../dist/cli/main.js')
