/** Starts and stops the mirrors of a broker group. */
import type { MirrorProgress } from '../../../domain/contracts/mirrors.ts'
import { toError } from '../../../lib/errors.ts'
import type { Command } from '../../foundation/common/ports.ts'
import type { InTerm } from '../../foundation/tasks/terms.ts'
import type { CopiedOffsetsServiceDeps } from './copied-offsets.ts'
import type { FencedSourceDeps } from './fenced-source.ts'
import { RunningMirror, type RunningMirrorDeps } from './running-mirror.ts'
import { reasonOf } from './session.ts'
import type { Mirror } from './tables.ts'

export type MirrorDeps = Omit<RunningMirrorDeps, 'mirrorTask' | 'fencedSource'> &
  CopiedOffsetsServiceDeps &
  FencedSourceDeps

/** Runs each mirror while this node is the leader. */
export class MirrorRunner {
  /** By the ids of the mirrors. */
  readonly running = new Map<string, RunningMirror>()
  /** Why this node cannot start a mirror, by the mirror's id. */
  readonly failures = new Map<string, string>()
  readonly #deps: MirrorDeps & RunningMirrorDeps

  constructor(deps: InTerm<MirrorDeps & Pick<RunningMirrorDeps, 'fencedSource'>>) {
    this.#deps = { ...deps, mirrorTask: deps.tasks.define({ name: 'mirror' }) }
    deps.term.onEnd(() => this.running.forEach(({ session }) => session.close()))
    this.#reconcile()
  }

  applied({ table }: Command): void {
    if (table === this.#deps.mirrors.name) this.#reconcile()
  }

  topicDeleted(topic: string): void {
    for (const { topics, history } of this.running.values()) {
      topics.forget(topic)
      history.forget(topic)
    }
  }

  #reconcile(): void {
    const { mirrors, fatal } = this.#deps
    const active = mirrors.all().filter(({ phase, needsRetirement }) => phase !== 'promoted' || needsRetirement)
    for (const [id, running] of this.running) {
      running.reconcile()
      if (active.some((mirror) => mirror.id === id && mirror.revision === running.revision)) continue
      running.session.close()
      this.running.delete(id)
    }
    this.failures.clear()
    for (const mirror of active.filter(({ id }) => !this.running.has(id))) {
      try {
        const running = new RunningMirror(this.#deps, mirror)
        this.running.set(mirror.id, running)
        running.run().catch((error: unknown) => fatal(toError(error)))
      } catch (error) {
        this.failures.set(mirror.id, reasonOf(error))
      }
    }
  }
}

/** Without a runner, it is the progress that a leader has saved. */
export function progressOf(runner: MirrorRunner | undefined, { id, progress }: Mirror): MirrorProgress {
  const message = runner?.failures.get(id)
  if (message !== undefined) return { ...progress, problems: [{ kind: 'failing', message }], problemCount: 1 }
  return runner?.running.get(id)?.progress() ?? progress
}
