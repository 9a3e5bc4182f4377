#!/usr/bin/env node
import { createRequire } from 'node:module'
import { isForeseen } from '../lib/errors.ts'
import { GROUP_AND_OTHERS } from '../lib/private-files.ts'
import { nodeFault } from './node-version.ts'
import { buildProgram, verboseFirst } from './program.ts'
import { tellSupervisor } from '../host/notify-supervisor.ts'
import { describeError } from '../host/user-errors.ts'

// Also covers files that native code (LevelDB) and child processes create.
process.umask(process.umask(GROUP_AND_OTHERS) | GROUP_AND_OTHERS)

const argv = verboseFirst(process.argv.slice(2))

function fail(error: unknown, isFault = false): void {
  process.stderr.write(`raftmq: ${describeError(error, isFault || argv.includes('--verbose'))}\n`)
  tellSupervisor({ type: 'failed', message: describeError(error) })
  process.exitCode = 1
}

interface Manifest {
  readonly version: string
  readonly engines: { readonly node: string }
}

process.on('uncaughtException', (error) => {
  // Always print the stack of an unexpected error, because it may not be reproducible with --verbose.
  fail(error, !isForeseen(error))
  process.exit()
})
// A closed pipe (`raftmq … | head`) is not an error.
process.stdout.on('error', (error: NodeJS.ErrnoException) => {
  if (error.code === 'EPIPE') process.exit(0)
  throw error
})

// Clock timers are unref'd, so the process would otherwise exit silently while a command waits to retry.
const awake = setInterval(() => undefined, 60_000)
try {
  const { version, engines }: Manifest = createRequire(import.meta.url)('../../package.json')
  const fault = nodeFault(process.versions.node, engines.node)
  if (fault !== undefined) throw new Error(fault)
  const program = await buildProgram(argv, version)
  program.hook('preAction', async (_program, command) => {
    // Only client commands have this option.
    if (!command.options.some(({ long }) => long === '--namesrv')) return
    const { completeCredentials } = await import('./support/secret-input.ts')
    await completeCredentials(process.env, { input: process.stdin, notes: process.stderr })
  })
  await program.parseAsync(argv, { from: 'user' })
} catch (error) {
  fail(error)
} finally {
  clearInterval(awake)
}
