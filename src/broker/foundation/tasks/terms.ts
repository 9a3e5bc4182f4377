/**
 * Gives each service of a leader the lifetime of one term. Such a service starts empty and is never reset, and what it
 * still has in progress afterwards cannot reach the log.
 */
import type { BasicDeps, Lifecycle } from '../api/feature.ts'
import { notLeader } from '../replication/proposal-outcomes.ts'
import { Term, type TermDeps } from './term.ts'

/** Something that exists only while this node is a ready leader. A leader that was elected on full disks is not. */
export abstract class Leading<Value> {
  abstract get current(): Value | undefined

  /** @throws `BROKER_NOT_LEADER` if there is none. */
  require(): Value {
    const { current } = this
    if (current === undefined) throw notLeader('this node is not the leader')
    return current
  }
}

/** It listens before all other features, so they find the old term ended and the new one begun. */
export class Terms extends Leading<Term> implements Lifecycle {
  readonly #deps: TermDeps
  #term: Term | undefined

  constructor(deps: TermDeps) {
    super()
    this.#deps = deps
  }

  get current(): Term | undefined {
    if (this.#term?.isCurrent !== true) this.roleChanged()
    return this.#term
  }

  /** For a service that outlives terms: the part of its state that must not. It is created on first use. */
  local<State>(create: (term: Term) => State): Leading<State> {
    return new TermLocal(this, create)
  }

  roleChanged(): void {
    const { leadership, tasks } = this.#deps
    const last = this.#term
    if (last?.isCurrent === true) return
    this.#term = leadership.isReady && !tasks.isClosed ? new Term(this.#deps) : undefined
    last?.end()
  }

  close(): void {
    // The tasks close first, so that no cleanup can begin another term.
    this.#deps.tasks.close()
    this.#term?.end()
  }
}

/** The dependencies of a service that lives for one term. Its `proposals`, `tasks` and `listen` end with the term. */
export type InTerm<Deps> = Deps & { readonly term: Term }

export type LeadingDeps = Pick<BasicDeps, 'listen'> & { readonly terms: Terms }

/** A service never hears these events. Its constructor and `Term.onEnd` take their place. */
type Unheard = Partial<Record<'start' | 'roleChanged' | 'close', never>>

/**
 * Creates a `Service` whenever this node becomes a ready leader. Until the term ends, it hears the events of
 * `Lifecycle` for which it has a method. Its constructor runs while an entry is applied, and must not propose.
 */
export function whileLeading<Deps extends LeadingDeps, Service extends object>(
  deps: Deps,
  Service: new (deps: InTerm<NoInfer<Deps>>) => Service & Unheard,
): Leading<Service> {
  const service = deps.terms.local((term) => {
    const listen: BasicDeps['listen'] = (listener) => deps.listen(listener, term)
    return listen(new Service({ ...deps, term, proposals: term.proposals, tasks: term.tasks, listen }))
  })
  deps.listen({ roleChanged: () => void service.current })
  return service
}

class TermLocal<State> extends Leading<State> {
  readonly #terms: Terms
  readonly #create: (term: Term) => State
  #held: { readonly term: Term; readonly state: State } | undefined

  constructor(terms: Terms, create: (term: Term) => State) {
    super()
    this.#terms = terms
    this.#create = create
  }

  get current(): State | undefined {
    const term = this.#terms.current
    if (term !== undefined && term !== this.#held?.term) {
      this.#held = { term, state: this.#create(term) }
      term.onEnd(() => {
        if (this.#held?.term === term) this.#held = undefined
      })
    }
    return term && this.#held?.state
  }
}
