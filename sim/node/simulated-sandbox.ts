import { type Sandbox, Verdict } from '../../src/filter/script/sandbox.ts'
import type { Clock } from '../../src/lib/clock.ts'

/** Replaces QuickJS, whose thread is not deterministic. The verdict is the tag, and jobs end early as real ones do. */
export function simulatedSandbox(clock: Clock): Sandbox {
  return {
    run({ messages, maxDelivered }) {
      const verdicts: number[] = messages === undefined ? [Verdict.accepted] : []
      for (const { head } of messages ?? []) {
        verdicts.push(Number(JSON.parse(head).tag))
        const delivered = verdicts.filter((verdict) => verdict !== Verdict.rejected).length
        if (delivered >= maxDelivered || verdicts.at(-1) === Verdict.timeout) break
      }
      const result = { verdicts: Uint8Array.from(verdicts), error: undefined, scriptMs: 0 }
      return new Promise((resolve) => clock.after(verdicts.at(-1) === Verdict.timeout ? 100 : 1, () => resolve(result)))
    },
    close() {},
  }
}
