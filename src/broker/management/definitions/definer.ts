/**
 * Changes definitions in the metadata group, collects what each group has made of them, and removes completed
 * deletions.
 */
import type { DefinitionResult } from '../../../domain/contracts/definitions.ts'
import { errorCode, toError } from '../../../lib/errors.ts'
import type { RequestContext } from '../../foundation/api/context.ts'
import type { Lifecycle } from '../../foundation/api/feature.ts'
import type { ResultOf } from '../../foundation/api/operation.ts'
import type { BrokerGroupRow } from '../../foundation/cluster/shapes.ts'
import { brokerError } from '../../foundation/common/errors.ts'
import { chargedTo, type Command } from '../../foundation/common/ports.ts'
import { errorOf } from '../../foundation/forwarding/call-codec.ts'
import { ownerOf } from '../../foundation/limits/owner.ts'
import type { AttributeChanges } from '../../foundation/metadata/attributes.ts'
import { Underway } from '../../foundation/replication/underway.ts'
import type { ApplierDeps, DefinitionApplier } from './applier.ts'
import { type Definition, definitionCommands, latestOf, memberOf } from './definitions-table.ts'
import { definitionOperations, type Outcome } from './operations.ts'
import type { PeriodicTask } from '../../foundation/tasks/tasks.ts'
import type { Leading } from '../../foundation/tasks/terms.ts'

export interface Defined {
  readonly config: object
  readonly changes?: AttributeChanges
  /** Default: every group, including those that join later. */
  readonly groups?: readonly BrokerGroupRow[]
}

/** By the name of each member. A group that did not respond, or that lacks the latest definition, is left out. */
export type Holdings = ReadonlyMap<string, ResultOf<typeof definitionOperations.getHolding>>

const PENDING: Outcome = { state: 'pending' }
/** How long other groups may take to apply a change before it is reported as pending. */
const OUTCOME_TIMEOUT_MS = 1_500
/** Leaves time for the change itself within the timeout of a forwarded request. */
const SURVEY_TIMEOUT_MS = 800
const SURVEYS_MAX = 3
const SWEEP_MS = 5_000
const KEYS_MAX = 1_000

export class Definer implements Lifecycle {
  readonly #deps: ApplierDeps
  readonly #applier: Leading<DefinitionApplier>
  readonly #task: PeriodicTask
  readonly #underway = new Underway()

  constructor(deps: ApplierDeps, applier: Leading<DefinitionApplier>) {
    this.#deps = deps
    this.#applier = applier
    const spec = { name: 'definition-cleanup', periodMs: SWEEP_MS, isLeaderOnly: true, startsStopped: true }
    this.#task = deps.tasks.every(spec, () => this.#sweep())
  }

  /** The groups that are not removed. */
  get members(): BrokerGroupRow[] {
    return this.#deps.brokerGroups.all().filter(({ state }) => state !== 'removed')
  }

  define(key: string, { config, changes = {}, groups }: Defined, context: RequestContext): Promise<DefinitionResult> {
    context.ticket?.check()
    const revision = this.#newRevision()
    const variant = {
      revision,
      config: JSON.stringify(config),
      ...(groups && { members: groups.map(memberOf) }),
      ...(Object.keys(changes).length > 0 && { changes }),
    }
    const command = definitionCommands.define({ key, variant })
    return this.#underway.track(key, this.#change(key, revision, command, groups ?? this.members, context))
  }

  /**
   * Asks every group what it has under `key`, because topics and consumer groups are also created without a definition.
   * Then calls `change`, which must check the answers and call `define` without an await in between. No other change to
   * the definition can then come between the survey and this one.
   */
  async afterSurvey(key: string, change: (holdings: Holdings) => Promise<DefinitionResult>): Promise<DefinitionResult> {
    const { definitions, otherGroups } = this.#deps
    for (let surveys = 0; surveys < SURVEYS_MAX; surveys++) {
      await this.#underway.of(key)
      const row = definitions.get(key)
      const ask = async ({ name }: BrokerGroupRow) => {
        const holding = await otherGroups.call(name, definitionOperations.getHolding, { key }, SURVEY_TIMEOUT_MS)
        return row === undefined || holding.revision === latestOf(row)?.revision ? [[name, holding] as const] : []
      }
      const answers = await Promise.allSettled(this.members.filter(({ state }) => state !== 'joining').map(ask))
      if (definitions.get(key) === row && this.#underway.of(key) === undefined) {
        return change(new Map(answers.flatMap((answer) => (answer.status === 'fulfilled' ? answer.value : []))))
      }
    }
    throw brokerError('BROKER_BUSY', `${key} is being changed by others; retry`)
  }

  async delete(key: string, context: RequestContext): Promise<DefinitionResult> {
    const revision = this.#newRevision()
    const { members } = this
    const command = definitionCommands.delete({ key, deletion: { revision, members: members.map(memberOf) } })
    const change = () => this.#underway.track(key, this.#change(key, revision, command, members, context))
    const result = await this.withDependents(key, change)
    // Every group has applied the deletion, so its row can be removed. If some have not, or if this fails, the sweep
    // removes the row later.
    if (result.pending.length === 0) {
      await this.#deps.proposals.command(definitionCommands.revert(key, revision, undefined)).catch(() => undefined)
    }
    return result
  }

  /**
   * Runs `deletion`. If it succeeds, removes the definitions of the request modes and the script filter that `key` had
   * before. Those that were changed meanwhile stay.
   */
  async withDependents<Result>(key: string, deletion: () => Promise<Result>): Promise<Result> {
    const { definitions, proposals } = this.#deps
    const dependents = [...definitions.dependentsOf(key)].map((one) => [one, definitions.get(one)] as const)
    const result = await deletion()
    while (dependents.length > 0) {
      const unchanged = dependents
        .splice(0, KEYS_MAX)
        .flatMap(([one, row]) => (definitions.get(one) === row ? one : []))
      await proposals.command(definitionCommands.forget(unchanged)).catch(incomplete)
    }
    return result
  }

  start(): void {
    this.#task.start()
  }

  /** A revision is random, because a counter would repeat its values if the metadata group lost part of its history. */
  #newRevision(): number {
    return this.#deps.random.integer(1, 2 ** 48)
  }

  async #change(
    key: string,
    revision: number,
    command: Command<Definition | undefined>,
    groups: readonly BrokerGroupRow[],
    context: RequestContext,
  ): Promise<DefinitionResult> {
    const { proposals, cluster } = this.#deps
    const previous = await proposals.command(chargedTo(ownerOf(context), command))
    const outcomes = await this.#outcomes([key], groups, await cluster.propagate(context.deadlineMs))
    const having = (state: Outcome['state']) =>
      outcomes.flatMap(([name, [one = PENDING]]) => (one.state === state ? [[name, one] as const] : []))
    const applied = having('applied').map(([name]) => name)
    const refused = having('refused')
    const [first] = refused
    if (first !== undefined && applied.length === 0) {
      await proposals.command(definitionCommands.revert(key, revision, previous))
      throw errorOf({ code: first[1].code ?? 'BROKER_REJECTED', message: first[1].message ?? '' })
    }
    return {
      members: this.members.map(({ name }) => name),
      applied,
      pending: having('pending').map(([name]) => name),
      refused: refused.map(([name, { message = '' }]) => [name, message]),
    }
  }

  /** By group, then key. `stale` are the groups that lack the current definitions. */
  #outcomes(keys: readonly string[], groups: readonly BrokerGroupRow[], stale: readonly string[]) {
    const { otherGroups, identity } = this.#deps
    const ask = async ({ name, state }: BrokerGroupRow): Promise<readonly Outcome[]> => {
      if (state === 'joining' || stale.includes(name)) return []
      if (name !== identity.brokerName) {
        return otherGroups
          .call(name, definitionOperations.getDefinitionOutcomes, { keys }, OUTCOME_TIMEOUT_MS)
          .catch(() => [])
      }
      const applier = this.#applier.current
      await applier?.settle().catch(incomplete)
      return keys.map((key) => applier?.outcomeOf(key) ?? PENDING)
    }
    return Promise.all(groups.map(async (group) => [group.name, await ask(group)] as const))
  }

  async #sweep(): Promise<void> {
    const { definitions, cluster, proposals } = this.#deps
    if (!cluster.isMetadataGroup) return
    const rows = new Map<string, Definition | undefined>()
    for (const key of definitions.deletedKeys()) if (rows.set(key, definitions.get(key)).size >= KEYS_MAX) break
    if (rows.size === 0) return
    const keys = [...rows.keys()].sort()
    const outcomes = await this.#outcomes(keys, this.members, await cluster.propagate())
    const isComplete = (at: number): boolean => outcomes.every(([, all]) => (all[at] ?? PENDING).state !== 'pending')
    const commands = keys.flatMap((key, at) =>
      isComplete(at) ? definitionCommands.revert(key, rows.get(key)?.deletion?.revision ?? 0, undefined) : [],
    )
    await Promise.all(commands.map((command) => proposals.command(command)))
  }
}

/**
 * Reports a failure after the change was stored as an unknown outcome. Any other error would tell the caller that
 * nothing has happened.
 */
function incomplete(error: unknown): never {
  if (errorCode(error) === 'RMQ_ASSERTION') throw error
  throw brokerError(
    'BROKER_OUTCOME_UNKNOWN',
    `the change has begun, but is not complete yet: ${toError(error).message}`,
  )
}
