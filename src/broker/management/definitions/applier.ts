/**
 * Applies each revision of a definition once to this group's own tables. Runs on the leader. A later per-broker change
 * therefore stays in effect until the definition changes again.
 */
import type { Alarm } from '../../../lib/alarm.ts'
import { errorCode, errorMessage, toError } from '../../../lib/errors.ts'
import { lruCache } from '../../../lib/lru-cache.ts'
import { forEachPaced } from '../../../lib/pacing.ts'
import { Semaphore } from '../../../lib/semaphore.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { topicCommands } from '../../foundation/metadata/topics.ts'
import { groupCommands } from '../../foundation/metadata/subscription-groups.ts'
import { scriptFilterCommands } from '../../messaging/script-filters/table.ts'
import type { Command } from '../../foundation/common/ports.ts'
import { type Applied, type AppliedChange, appliedCommands, type AppliedDefinitions } from './applied-table.ts'
import { type Definitions, keyOf, kindOf, KINDS, memberOf, nameOf, variantOf } from './definitions-table.ts'
import { isTransientFailure, type LocalChanges, localChanges, type LocalChangesDeps } from './local-changes.ts'
import { definitionOperations, type Outcome } from './operations.ts'
import type { Task } from '../../foundation/tasks/task.ts'
import type { InTerm } from '../../foundation/tasks/terms.ts'

export interface ApplierDeps extends LocalChangesDeps {
  readonly definitions: Definitions
  readonly appliedDefinitions: AppliedDefinitions
}

const BATCH_KEYS = 64
const RETRY_MS = 1_000
const REFUSALS_KEPT = 4
const REASONS_MAX = 1_024

const DELETIONS = [
  ['topic', topicCommands.delete],
  ['group', groupCommands.delete],
  ['scriptFilter', scriptFilterCommands.delete],
] as const

export class DefinitionApplier {
  readonly #deps: InTerm<ApplierDeps>
  readonly #task: Task
  readonly #local: ReturnType<typeof localChanges>
  readonly #turns = new Semaphore(1)
  readonly #alarm: Alarm
  readonly #dirty = new Set<string>()
  /** Why revisions were refused. */
  readonly #reasons = lruCache<number, Error>(REASONS_MAX)
  /** The pass that waits for its turn. */
  #next: Promise<void> | undefined
  /** Whether all keys have been examined since the last failure. */
  #isScanned = false

  constructor(deps: InTerm<ApplierDeps>) {
    this.#deps = deps
    this.#task = deps.tasks.define({ name: 'definitions' })
    this.#local = localChanges(deps)
    // A pass reports its own failure.
    this.#alarm = deps.term.alarm(() => void this.settle().catch(() => undefined))
    this.changed([])
  }

  /** Resolves once the definitions that this group has now are dealt with. */
  settle(): Promise<void> {
    if (this.#turns.isIdle) return this.#turns.run(() => this.#pass())
    return (this.#next ??= this.#turns.run(() => {
      this.#next = undefined
      return this.#pass()
    }))
  }

  /** What has become of the latest change to `key` that concerns this group. */
  outcomeOf(key: string): Outcome {
    const { deletion, variant, applied } = this.#stateOf(key)
    if (this.#nextStep(key) !== undefined) return { state: 'pending' }
    const latest = variant ?? deletion
    if (latest === undefined || applied.refused?.includes(latest.revision) !== true) return { state: 'applied' }
    const reason = this.#reasons.get(latest.revision)
    return {
      state: 'refused',
      code: errorCode(reason),
      message: reason?.message ?? 'see the log of its previous leader',
    }
  }

  /**
   * If a topic, consumer group or script filter is deleted in this broker group alone, the group withdraws from its
   * definition.
   */
  applied(command: Command): void {
    const { definitions } = this.#deps
    for (const [kind, deletion] of DELETIONS) {
      const name = deletion.argsOf(command)?.name
      if (name !== undefined) this.changed([keyOf(kind, name), ...definitions.dependentsOf(keyOf(kind, name))])
    }
  }

  changed(keys: readonly string[]): void {
    for (const key of keys) this.#dirty.add(key)
    this.#alarm.fireBy(this.#deps.clock.monotonicMs())
  }

  async #pass(): Promise<void> {
    const { definitions, appliedDefinitions, clusterState, term, clock } = this.#deps
    try {
      term.check()
      // Wait while the metadata is copied in full. Its rows arrive in no particular order then, so a request mode could
      // be applied before the earlier deletion of its topic.
      if (clusterState.position?.stamp === '') throw brokerError('BROKER_BUSY', 'the metadata is being copied')
      if (!this.#isScanned) {
        const examine = (key: string): unknown =>
          (this.#nextStep(key) !== undefined || this.#isAbandoned(key)) && this.#dirty.add(key)
        for (const table of [definitions, appliedDefinitions]) await forEachPaced(clock, table.keys(), examine)
        this.#isScanned = true
      }
      const keys = [...this.#dirty]
      this.#dirty.clear()
      for (const kind of KINDS) {
        const ofKind = keys.filter((key) => kindOf(key) === kind)
        for (let at = 0; at < ofKind.length; at += BATCH_KEYS) {
          await this.#applyAll(ofKind.slice(at, at + BATCH_KEYS), this.#local[kind])
        }
      }
      this.#task.succeeded()
    } catch (error) {
      this.#task.failed(error)
      this.#isScanned = false
      this.#alarm.fireBy(clock.monotonicMs() + RETRY_MS)
      throw error
    }
  }

  async #applyAll(keys: readonly string[], local: LocalChanges): Promise<void> {
    // A key can need two steps: a deletion, and then a new variant. Each is recorded before the next begins, so that
    // the deletion is never repeated after the name has been created again.
    for (let steps = 0; steps < 2; steps++) {
      this.#deps.term.check()
      const outcomes = await Promise.allSettled(keys.map((key) => this.#step(key, local)))
      const changes = outcomes.flatMap((one) =>
        one.status === 'fulfilled' && one.value !== undefined ? [one.value] : [],
      )
      if (changes.length > 0) await this.#deps.proposals.command(appliedCommands.set(changes))
      for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason
    }
    for (const key of keys) if (this.#isAbandoned(key)) this.#withdraw(key)
  }

  async #step(key: string, local: LocalChanges): Promise<AppliedChange | undefined> {
    const { owners, log } = this.#deps
    const step = this.#nextStep(key)
    if (step === undefined) return undefined
    const { deletion, variant, applied } = this.#stateOf(key)
    const change = step === 'deletion' ? deletion : variant
    if (step === 'forget' || change === undefined) return [key, null]
    const name = nameOf(key)
    const owner = owners.ownerOf('definitions', key)
    // A static topic has taken the name since. Changing or deleting it here would do so in the whole cluster.
    if (kindOf(key) === 'topic' && this.#deps.queueLocations.staticConfigOf(name) !== undefined) {
      return [key, { ...applied, [step]: change.revision }]
    }
    try {
      await ('config' in change ? local.define(name, change, owner) : local.delete(name, owner))
      return [key, { ...applied, [step]: change.revision }]
    } catch (error) {
      if (isTransientFailure(error)) throw error
      log.info({ definition: key, reason: errorMessage(error) }, 'this group has refused a cluster-wide definition')
      this.#reasons.set(change.revision, toError(error))
      return [key, { ...applied, refused: [...(applied.refused ?? []), change.revision].slice(-REFUSALS_KEPT) }]
    }
  }

  #nextStep(key: string): 'deletion' | 'variant' | 'forget' | undefined {
    const { definitions, appliedDefinitions } = this.#deps
    // A missing definition never deletes anything, because the metadata group may merely have lost it. Only this
    // group's record of it is dropped.
    if (definitions.get(key) === undefined) return appliedDefinitions.get(key) && 'forget'
    const { applied, ...changes } = this.#stateOf(key)
    return (['deletion', 'variant'] as const).find((step) => {
      const revision = changes[step]?.revision
      return revision !== undefined && revision !== applied[step] && applied.refused?.includes(revision) !== true
    })
  }

  /** Whether the definition was applied here, and what it defined has been deleted since. */
  #isAbandoned(key: string): boolean {
    const { variant, applied } = this.#stateOf(key)
    const kind = kindOf(key)
    if (kind === undefined || variant === undefined || variant.revision !== applied.variant) return false
    const isNeededElsewhere = variant.members === undefined && this.#deps.cluster.standing.others.length > 0
    return !isNeededElsewhere && !this.#local[kind].exists(nameOf(key))
  }

  #withdraw(key: string): void {
    const request = { key, revision: this.#stateOf(key).variant?.revision ?? 0, member: this.#member }
    // A failure is ignored, because the next leader examines all keys and tries again.
    this.#deps.cluster.call(definitionOperations.withdrawFromDefinition, request).catch(() => undefined)
  }

  get #member(): string {
    return memberOf({ name: this.#deps.identity.brokerName, generation: this.#deps.clusterState.generation ?? 0 })
  }

  #stateOf(key: string) {
    const row = this.#deps.definitions.get(key)
    const member = this.#member
    const applied: Applied = this.#deps.appliedDefinitions.get(key) ?? {}
    const deletion = row?.deletion?.members.includes(member) === true ? row.deletion : undefined
    return { deletion, variant: variantOf(row, member), applied }
  }
}
