/** A queued write of consecutive frames. */
import type { LogPosition } from '../common/log-position.ts'

export interface Write {
  readonly kind: 'write'
  readonly offset: number
  readonly buffers: Buffer[]
  end: LogPosition
}

export type FileChange =
  | { readonly kind: 'roll'; readonly start: LogPosition }
  | { readonly kind: 'truncate'; readonly to: LogPosition }

export class CommitSteps {
  #steps: (Write | FileChange)[] = []

  get isEmpty(): boolean {
    return this.#steps.length === 0
  }

  write(frame: Buffer, end: LogPosition): void {
    const last = this.#steps.at(-1)
    if (last?.kind === 'write') {
      last.buffers.push(frame)
      last.end = end
    } else {
      this.#steps.push({ kind: 'write', offset: end.offset - frame.length, buffers: [frame], end })
    }
  }

  change(step: FileChange): void {
    this.#steps.push(step)
  }

  takeAll(): readonly (Write | FileChange)[] {
    const steps = this.#steps
    this.#steps = []
    return steps
  }
}
