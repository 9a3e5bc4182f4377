/** What `scripts/test-deploy.mjs` prepared, and helpers to run programs. */
import { execFile, spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { sleep, systemClock } from '../../src/lib/clock.ts'

/** A directory that the sandbox provides. */
export function sandbox(name: 'SCRATCH' | 'LOGS' | 'PREVIOUS' | 'MACHINE'): string {
  const path = process.env[`DEPLOY_${name}`]
  if (path === undefined) throw new Error('run this with "npm test -- deploy", which starts the engines')
  return path
}

export const repository = fileURLToPath(new URL('../..', import.meta.url))

export const has = (...programs: string[]): boolean =>
  programs.every((program) => spawnSync('sh', ['-c', `command -v ${program}`]).status === 0)

/** Runs a program in the repository and returns its standard output. Rejects with all output if it fails. */
export async function run(command: string, args: readonly string[], env: NodeJS.ProcessEnv = {}): Promise<string> {
  const options = { cwd: repository, env: { ...process.env, ...env }, maxBuffer: 2 ** 26 }
  const { stdout } = await promisify(execFile)(command, args, options).catch((error: Error & { stdout: string }) => {
    throw new Error(`${error.message}\n${error.stdout}`)
  })
  return stdout
}

/** Runs a command line, as a user would type it. */
export const shell = (line: string, env?: NodeJS.ProcessEnv): Promise<string> => run('bash', ['-ec', line], env)

export const raftmq = (args: readonly string[], env?: NodeJS.ProcessEnv): Promise<string> =>
  run(process.execPath, ['dist/cli/main.js', ...args], env)

/** Retries `attempt` until it does not throw, and rethrows its last error on timeout. */
export async function eventually<T>(attempt: () => T | Promise<T>, timeoutMs = 240_000, pauseMs = 250): Promise<T> {
  const deadlineMs = systemClock.monotonicMs() + timeoutMs
  for (;;) {
    try {
      return await attempt()
    } catch (error) {
      if (systemClock.monotonicMs() > deadlineMs) throw error
    }
    await sleep(systemClock, pauseMs)
  }
}

/** @throws unless the response has a 2xx status. */
export async function get(url: string): Promise<string> {
  const response = await fetch(url, { signal: AbortSignal.timeout(10_000) })
  const text = await response.text()
  if (!response.ok) throw new Error(`GET ${url} returned ${response.status}: ${text}`)
  return text
}

/** The findings of `raftmq doctor`, without those that depend on the disk of the test machine. */
export async function doctorFindings(env: NodeJS.ProcessEnv): Promise<string[]> {
  const text = await raftmq(['doctor', '--json'], env).catch((error: Error) => error.message)
  const report: { checks: { check: string; findings: { severity: string; problem: string }[] }[] } = JSON.parse(
    text.slice(text.indexOf('{"checks"')),
  )
  return report.checks.flatMap(({ check, findings }) =>
    findings
      .filter(({ severity }) => severity === 'skipped' || !['CPU', 'fsync latency', 'disk space'].includes(check))
      .map(({ severity, problem }) => `${severity}: ${problem}`),
  )
}
