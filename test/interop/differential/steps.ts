/** Building blocks of a script that runs against two brokers. The outputs are compared step by step. */
import { ask } from '../../../testkit/raw-request.ts'
import type { Driver } from '../support/driver.ts'
import type { SeenFrame } from '../../../testkit/frames.ts'

export interface Place {
  /** `host:port` of the leader. */
  readonly address: string
  /** `host:port` of the name server. */
  readonly namesrv: string
  readonly driver: Driver
  /** A topic or group name that is unique to this run and equal on both brokers. */
  name(stem: string): string
  /** Values that steps save for later steps. */
  readonly notes: Map<string, string>
}

export interface Step {
  /** Unique; used as the key in `differences.ts`. */
  readonly name: string
  /** The step mostly waits and does not affect adjacent steps, so it may run concurrently with them. */
  readonly waits?: boolean
  /** Resolves with a deterministic description of the result. */
  run(place: Place): Promise<string>
}

type Values = Readonly<Record<string, string | number | boolean>>

export interface Asking {
  readonly code: number
  /** Placeholders: `#stem` is a unique name, `$note` a saved value, `$soon` the time one minute from now. */
  readonly fields?: Values
  /** Fields to omit. */
  readonly leave?: readonly string[]
  readonly body?: string | Buffer
  /** Response fields to compare. */
  readonly show?: readonly string[]
  /** Describes further parts of the response. */
  readonly tell?: (answer: SeenFrame, place: Place) => string
}

/** A step that sends one raw request. */
export function asking(name: string, { code, fields = {}, leave = [], body = '', show = [], tell }: Asking): Step {
  return {
    name,
    async run(place) {
      const given = Object.entries(fields).filter(([key]) => !leave.includes(key))
      const texts = given.map(([key, value]) => [key, resolved(String(value), place)])
      const said = typeof body === 'string' ? resolved(body, place) : body
      const answer = await ask(place.address, code, Object.fromEntries(texts), said)
      const shown = show.map((field) => `${field}=${answer.extFields?.[field] ?? '-'}`)
      return [`code=${answer.code}`, ...shown, ...(tell === undefined ? [] : [tell(answer, place)])].join(' ')
    },
  }
}

/** One step per named variation of a base request. */
export function variants(base: Asking, changes: Readonly<Record<string, Partial<Asking>>>): Step[] {
  return Object.entries(changes).map(([name, change]) =>
    asking(name, { ...base, ...change, fields: { ...base.fields, ...change.fields } }),
  )
}

function resolved(text: string, place: Place): string {
  return text
    .replaceAll('$soon', () => String(Date.now() + 60_000))
    .replaceAll(/#([a-z-]+)/g, (_all, stem: string) => place.name(stem))
    .replaceAll(/\$([a-z-]+)/g, (_all, note: string) => place.notes.get(note) ?? `no note ${note}`)
}

/** Runs the steps in order, with adjacent waiting steps in parallel. Returns one line per step. */
export async function runSteps(steps: readonly Step[], place: Place): Promise<string[]> {
  const lines: Promise<string>[] = []
  for (const step of steps) {
    if (step.waits !== true) await Promise.all(lines)
    const line = step
      .run(place)
      .catch((error: unknown) => `failed: ${String(error).split('\n')[0]?.replace(place.address, 'the broker')}`)
    lines.push(line)
    if (step.waits !== true) await line
  }
  return Promise.all(lines)
}
