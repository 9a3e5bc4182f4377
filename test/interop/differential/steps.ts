/** Building blocks of a script that runs against two brokers. The outputs are compared step by step. */
import { sendRaw } from '../../../testkit/raw-request.ts'
import type { Driver } from '../support/driver.ts'
import type { CapturedFrame } from '../../../testkit/frames.ts'

export interface StepContext {
  /** `host:port` of the leader. */
  readonly address: string
  /** `host:port` of the name server. */
  readonly namesrv: string
  readonly driver: Driver
  /** A topic or group name that is unique to this run and equal on both brokers. */
  name(prefix: string): string
  /** Values that steps save for later steps. */
  readonly notes: Map<string, string>
}

export interface Step {
  /** Unique; used as the key in `differences.ts`. */
  readonly name: string
  /** The step mostly waits and does not affect adjacent steps, so it may run concurrently with them. */
  readonly waits?: boolean
  /** Resolves with a deterministic description of the result. */
  run(context: StepContext): Promise<string>
}

type Values = Readonly<Record<string, string | number | boolean>>

export interface RawRequest {
  readonly code: number
  /** Placeholders: `#prefix` is a unique name, `$note` a saved value, `$soon` the time one minute from now. */
  readonly fields?: Values
  /** Fields to omit. */
  readonly omit?: readonly string[]
  readonly body?: string | Buffer
  /** For a request that a broker may never answer. */
  readonly timeoutMs?: number | undefined
  /** Response fields to compare. */
  readonly show?: readonly string[]
  /** Describes further parts of the response. */
  readonly describe?: (response: CapturedFrame, context: StepContext) => string
}

/** A step that sends one raw request. */
export function rawRequest(
  name: string,
  { code, fields = {}, omit = [], body = '', show = [], describe, timeoutMs }: RawRequest,
): Step {
  return {
    name,
    async run(context) {
      const entries = Object.entries(fields).filter(([key]) => !omit.includes(key))
      const texts = entries.map(([key, value]) => [key, resolvePlaceholders(String(value), context)])
      const content = typeof body === 'string' ? resolvePlaceholders(body, context) : body
      const response = await sendRaw(context.address, code, Object.fromEntries(texts), content, timeoutMs)
      const shown = show.map((field) => `${field}=${response.extFields?.[field] ?? '-'}`)
      return [`code=${response.code}`, ...shown, ...(describe === undefined ? [] : [describe(response, context)])].join(
        ' ',
      )
    },
  }
}

/** One step per named variation of a base request. */
export function variants(base: RawRequest, changes: Readonly<Record<string, Partial<RawRequest>>>): Step[] {
  return Object.entries(changes).map(([name, change]) =>
    rawRequest(name, { ...base, ...change, fields: { ...base.fields, ...change.fields } }),
  )
}

function resolvePlaceholders(text: string, context: StepContext): string {
  return text
    .replaceAll('$soon', () => String(Date.now() + 60_000))
    .replaceAll(/#([a-z-]+)/g, (_all, prefix: string) => context.name(prefix))
    .replaceAll(/\$([a-z-]+)/g, (_all, note: string) => context.notes.get(note) ?? `no note ${note}`)
}

/** Runs the steps in order, with adjacent waiting steps in parallel. Returns one line per step. */
export async function runSteps(steps: readonly Step[], context: StepContext): Promise<string[]> {
  const lines: Promise<string>[] = []
  for (const step of steps) {
    if (step.waits !== true) await Promise.all(lines)
    const line = step
      .run(context)
      .catch((error: unknown) => `failed: ${String(error).split('\n')[0]?.replace(context.address, 'the broker')}`)
    lines.push(line)
    if (step.waits !== true) await line
  }
  return Promise.all(lines)
}
