import { spawn } from 'node:child_process'
import { join } from 'node:path'
import { linesOf, stop } from '../../../testkit/java/jvm.ts'
import { parseJson } from '../../../testkit/json.ts'
import { checkout } from '../../../testkit/paths.ts'

export interface Handled {
  readonly t: number
  readonly body: string | null
  readonly queueId: number
  readonly queueOffset: number
}

export interface OwnMember {
  readonly handled: readonly Handled[]
  close(): Promise<void>
}

/** Starts RaftMQ's ordered consumer in a child process. */
export function startOwnMember(namesrv: string, topic: string, group: string): OwnMember {
  const program = join(checkout, 'test/interop/node/orderly-member.mjs')
  const child = spawn(process.execPath, [program, namesrv, topic, group], { stdio: ['ignore', 'pipe', 'inherit'] })
  const handled: Handled[] = []
  linesOf(child, (line) => handled.push(parseJson<Handled>(line)))
  return { handled, close: () => stop(child) }
}
