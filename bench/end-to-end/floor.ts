/** Runs the program that `--floor` names. `method.md` has its contract. */
import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { resolve } from 'node:path'
import { text } from 'node:stream/consumers'
import * as z from 'zod/mini'
import type { Bench } from '../scenario.ts'
import type { Measurement } from './points.ts'

const Output = z.object({ per_s: z.number().check(z.positive()), nodes_cpu_us: z.optional(z.number()) })
/** For the program's start and warm-up. */
const EXTRA_MS = 60_000

export async function measureFloor(bench: Bench, program: string, bodyBytes: number): Promise<Measurement> {
  const { seconds } = bench.settings
  const words = [resolve(program), String(bodyBytes), String(seconds)]
  const [command = '', ...args] = /\.[cm]?js$/.test(program) ? [process.execPath, ...words] : words
  const child = bench.children.start(command, args, {
    env: { ...process.env, TMPDIR: bench.dir },
    stdio: ['ignore', 'pipe', 'inherit'],
    timeout: seconds * 1_000 + EXTRA_MS,
  })
  const [output, [code]] = await Promise.all([child.stdout === null ? '' : text(child.stdout), once(child, 'exit')])
  // The deletion of its files would otherwise delay the flushes of the next system.
  spawnSync('sync')
  if (code !== 0) throw new Error(`the floor program exited with code ${String(code)}`)
  const result = Output.parse(JSON.parse(output.trim().split('\n').at(-1) ?? ''))
  return { bodyBytes, offered: 0, delivered: result.per_s, serversMicros: result.nodes_cpu_us }
}
