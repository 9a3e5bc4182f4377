/** Runs a Java server with a fixed heap size, and with a directory of its own as its home. */
import { type ChildProcess, spawn, type SpawnOptions } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Clock, sleep } from '../../lib/clock.ts'
import { defineErrors, errorMessage } from '../../lib/errors.ts'
import { formatProperties } from '../../lib/properties.ts'
import { atExit } from '../../process/at-exit.ts'

export const javaErrors = defineErrors({
  ROCKETMQ_NOT_STARTED: {
    doc: 'The RocketMQ of `--rocketmq` lacks Java or its jars, or one of its servers failed.',
    retriable: false,
  },
})

export type Settings = Readonly<Record<string, string | number>>

export interface Jvm {
  readonly java: string
  readonly classPath: string
  readonly options: readonly string[]
  /** Added to the environment of this process. */
  readonly environment?: Readonly<Record<string, string>> | undefined
  /** For a caller that tracks its child processes, and ends them itself. */
  readonly spawn?: (command: string, args: readonly string[], options: SpawnOptions) => ChildProcess
}

export interface JavaProgram {
  readonly home: string
  readonly main: string
  readonly heapMegabytes: number
  readonly settings: Settings
  /** `file` has the settings. Default: `-c FILE`. */
  readonly args?: ((file: string) => readonly string[]) | undefined
}

export interface JavaServer {
  readonly child: ChildProcess
  readonly hasExited: boolean
  /** Its end, for error messages. */
  output(): string
  /** An orderly shutdown would wait for servers that are stopping too. */
  kill(): Promise<void>
}

/** Java encapsulates these packages, and RocketMQ uses them. */
export const opens = (...more: string[]): string[] =>
  ['java.nio', 'sun.nio.ch', 'java.lang', 'java.util', ...more].flatMap((name) => [
    '--add-opens',
    `java.base/${name}=ALL-UNNAMED`,
  ])

/** RocketMQ 4.9 does not start without such a file. */
const LOGBACK = `<configuration>
<appender name="out" class="ch.qos.logback.core.ConsoleAppender"><encoder><pattern>%msg%n</pattern></encoder></appender>
<root level="ERROR"><appender-ref ref="out"/></root>
</configuration>
`
const OUTPUT_TAIL_CHARS = 4_096
const READY_MS = 300_000
const POLL_MS = 100

export function startJavaServer(jvm: Jvm, { home, main, heapMegabytes, settings, args }: JavaProgram): JavaServer {
  mkdirSync(join(home, 'conf'), { recursive: true })
  for (const name of ['broker', 'namesrv']) writeFileSync(join(home, `conf/logback_${name}.xml`), LOGBACK)
  const file = join(home, 'server.properties')
  writeFileSync(file, formatProperties(Object.entries(settings).map(([key, value]) => [key, String(value)])))
  const heap = [`-Xms${heapMegabytes}m`, `-Xmx${heapMegabytes}m`, '-XX:+UseG1GC']
  const options = [...heap, ...jvm.options, `-Duser.home=${home}`, '-cp', jvm.classPath]
  const child = (jvm.spawn ?? spawn)(jvm.java, [...options, main, ...(args?.(file) ?? ['-c', file])], {
    cwd: home,
    env: { ...process.env, ...jvm.environment, ROCKETMQ_HOME: home, RMQ_PROXY_HOME: home, NAMESRV_ADDR: '' },
    stdio: ['ignore', 'pipe', 'pipe'],
  })
  let output = ''
  let hasExited = false
  const append = (text: Buffer | string): void => {
    // Drop Logback's status lines, which contain `|-`.
    output = (output + text.toString()).replaceAll(/^.*\|-.*\n/gm, '').slice(-OUTPUT_TAIL_CHARS)
  }
  for (const stream of [child.stdout, child.stderr]) stream?.on('data', append)
  child.on('error', (error) => append(error.message))
  const cancelAtExit = atExit(() => child.kill('SIGKILL'))
  const guard = jvm.spawn === undefined && child.pid !== undefined ? guardAgainstOrphan(child.pid) : undefined
  const exited = new Promise((resolve) => child.once('close', resolve)).then(() => {
    hasExited = true
    cancelAtExit()
    guard?.kill('SIGKILL')
  })
  return {
    child,
    get hasExited() {
      return hasExited
    },
    output: () => output,
    kill() {
      child.kill('SIGKILL')
      return exited
    },
  }
}

/** A JVM does not notice that its parent was killed. The guard does, because its standard input then ends. */
function guardAgainstOrphan(pid: number): ChildProcess {
  const script = `process.stdin.resume().on('close', () => process.kill(${pid}, 'SIGKILL'))`
  const options = { stdio: ['pipe', 'ignore', 'ignore'], detached: true, windowsHide: true } satisfies SpawnOptions
  return spawn(process.execPath, ['-e', script], options).on('error', () => undefined)
}

/**
 * Resolves when `obstacle` returns null. Its errors count as obstacles.
 * @throws `ROCKETMQ_NOT_STARTED` if a server exits or the time is up, or the reason of `signal`.
 */
export async function untilReady(
  { clock, signal }: { readonly clock: Clock; readonly signal?: AbortSignal | undefined },
  servers: readonly JavaServer[],
  obstacle: () => Promise<string | null>,
): Promise<void> {
  for (const endMs = clock.monotonicMs() + READY_MS; ; await sleep(clock, POLL_MS, signal)) {
    const problem = await obstacle().catch(errorMessage)
    signal?.throwIfAborted()
    const exited = servers.find(({ hasExited }) => hasExited)
    if (exited !== undefined) {
      throw javaErrors.create('ROCKETMQ_NOT_STARTED', `a server has exited; its last output:\n${exited.output()}`)
    }
    if (problem === null) return
    if (clock.monotonicMs() > endMs) {
      const message = `the servers were not ready within ${READY_MS / 1_000} s: ${problem}`
      throw javaErrors.create('ROCKETMQ_NOT_STARTED', [message, ...servers.map((one) => one.output())].join('\n'))
    }
  }
}
