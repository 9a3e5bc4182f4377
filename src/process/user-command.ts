/** Runs a command of the user, without a shell, so that nothing that it has started outlives it. */
import { spawn } from 'node:child_process'
import { normalizeSpawnCommand } from 'tinyexec'
import { type Clock, sleep } from '../lib/clock.ts'
import { commandWord } from '../lib/command-word.ts'
import { defineErrors, errorCode } from '../lib/errors.ts'
import { platformHas, signalProcessTree } from '../lib/platform.ts'
import { atExit } from './at-exit.ts'
import { asUser } from './user-context.ts'

export const userCommandErrors = defineErrors({
  COMMAND_NOT_STARTED: {
    doc: 'The command after `--` is not installed or not executable. It runs without a shell; for shell syntax, use `sh -c`.',
    retriable: false,
  },
})

/** The exit code, or the signal that ended the command. */
export interface CommandEnd {
  readonly code: number | null
  readonly signal: string | null
}

export interface RunningCommand {
  /** Settles when the command has exited, which its children may not have. Rejects with `COMMAND_NOT_STARTED`. */
  readonly exited: Promise<CommandEnd>
  /** Ends the command and its children, and resolves when they are gone. Idempotent. */
  stop(): Promise<void>
}

/** `variables` are added to the user's environment. One that is undefined is removed from it. */
export type StartCommand = (variables: Readonly<Record<string, string | undefined>>) => RunningCommand

export interface UserCommandDeps {
  readonly clock: Clock
  readonly argv: readonly string[]
  /** Sends the command's standard output to standard error, so that it stays out of a result in JSON. */
  readonly divertsOutput: boolean
}

/** How long the processes may take to shut down before they are killed. */
const GRACE_MS = 5_000
const POLL_MS = 20

export function userCommand({ clock, argv: [program = '', ...rest], divertsOutput }: UserCommandDeps): StartCommand {
  return (variables) => {
    const child = asUser((environment) => {
      const { command, args, options } = normalizeSpawnCommand(program, rest, {
        env: { ...environment, ...variables },
        stdio: ['inherit', divertsOutput ? 2 : 'inherit', 'inherit'],
        detached: platformHas.signals,
      })
      return spawn(command, args, options)
    })
    const exit = Promise.withResolvers<CommandEnd>()
    child.on('exit', (code, signal) => exit.resolve({ code, signal }))
    child.on('error', (error) => {
      const notFound = /[\s=]/.test(program)
        ? 'it runs without a shell; leave out the quotes, or begin with "sh -c"'
        : 'it is not installed, or not on the PATH'
      const reason = errorCode(error) === 'ENOENT' ? notFound : error.message
      exit.reject(userCommandErrors.create('COMMAND_NOT_STARTED', `cannot run ${commandWord(program)}: ${reason}`))
    })
    const signalAll = (signal: 'SIGTERM' | 'SIGKILL' | 0): boolean =>
      child.pid !== undefined && signalProcessTree(child.pid, signal)
    const kill = (): void => void signalAll('SIGKILL')
    const cancelKill = atExit(kill)
    const stop = async (): Promise<void> => {
      const endMs = clock.monotonicMs() + GRACE_MS
      signalAll('SIGTERM')
      while (signalAll(0) && clock.monotonicMs() < endMs) await sleep(clock, POLL_MS)
      kill()
      await exit.promise.catch(() => undefined)
      cancelKill()
    }
    let stopped: Promise<void> | undefined
    return { exited: exit.promise, stop: () => (stopped ??= stop()) }
  }
}
