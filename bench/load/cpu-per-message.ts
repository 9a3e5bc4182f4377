/** Measures the CPU time per message of a set of processes. */
import { cpuMicrosOf } from '../process-usage.ts'

export interface NamedProcess {
  /** `leader`, `follower`, or a generic name if the role is unknown. */
  readonly role: string
  readonly pid: number
}

export interface CpuOfRole {
  readonly role: string
  readonly micros: number
}

export class CpuPerMessage {
  readonly #processes: readonly NamedProcess[]
  #before: readonly (number | undefined)[] = []

  constructor(processes: readonly NamedProcess[]) {
    this.#processes = processes
  }

  begin(): void {
    this.#before = this.#processes.map(({ pid }) => cpuMicrosOf(pid))
  }

  /** CPU microseconds per message since `begin`. Empty if the platform does not report CPU time or `messages` is 0. */
  end(messages: number): readonly CpuOfRole[] {
    return this.#processes.flatMap(({ role, pid }, at) => {
      const begun = this.#before[at]
      const now = cpuMicrosOf(pid)
      return begun === undefined || now === undefined || messages === 0
        ? []
        : [{ role, micros: (now - begun) / messages }]
    })
  }
}

/** The mean over the processes with a matching role, or an empty array. */
export function meanOfRole(cpu: readonly CpuOfRole[], role: RegExp): readonly number[] {
  const micros = cpu.filter((one) => role.test(one.role)).map((one) => one.micros)
  return micros.length === 0 ? [] : [micros.reduce((sum, value) => sum + value, 0) / micros.length]
}
