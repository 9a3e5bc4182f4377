#!/usr/bin/env node
import { createRequire } from 'node:module'
import { isOperationalError } from '../lib/errors.ts'
import { buildProgram, verboseFirst, withLongFlags } from './program.ts'
import { notifySupervisor } from '../process/notify-supervisor.ts'
import { makeProcessPrivate } from '../process/user-context.ts'
import { describeError } from '../process/user-errors.ts'
import { runnableHints } from './support/hints.ts'

makeProcessPrivate()

const argv = withLongFlags(verboseFirst(process.argv.slice(2)))

function fail(error: unknown, isUnexpected = false): void {
  process.stderr.write(`raftmq: ${runnableHints(describeError(error, isUnexpected || argv[0] === '--verbose'))}\n`)
  notifySupervisor({ type: 'failed', message: describeError(error) })
  process.exitCode = 1
}

async function readCredentials(): Promise<void> {
  const { completeCredentials } = await import('./support/secret-input.ts')
  await completeCredentials(process.env, { input: process.stdin, stderr: process.stderr })
}

process.on('uncaughtException', (error) => {
  // Always print the stack of an unexpected error, because it may not be reproducible with --verbose.
  fail(error, !isOperationalError(error))
  process.exit()
})
// A closed pipe (`raftmq … | head`) is not an error.
process.stdout.on('error', (error: NodeJS.ErrnoException) => {
  if (error.code === 'EPIPE') process.exit(0)
  throw error
})

// Clock timers are unref'd, so the process would otherwise exit silently while a command waits to retry.
const keepAlive = setInterval(() => undefined, 60_000)
try {
  const { version }: { version: string } = createRequire(import.meta.url)('../../package.json')
  if (argv[0] === 'mqadmin') {
    await readCredentials()
    await (await import('./mqadmin/program.ts')).runMqadmin(argv.slice(1))
  } else {
    const program = await buildProgram(argv, version)
    program.hook('preAction', async (_program, command) => {
      // Only client commands have this option.
      if (command.options.some(({ long }) => long === '--namesrv')) await readCredentials()
    })
    await program.parseAsync(argv, { from: 'user' })
  }
} catch (error) {
  fail(error)
} finally {
  clearInterval(keepAlive)
}
