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
    return this.#term?.isCurrent === true ? this.#term : undefined
  }

  roleChanged(): void {
    const { leadership, tasks } = this.#deps
    if (this.current !== undefined) return
    this.#term?.end()
    this.#term = leadership.isReady && !tasks.isClosed ? new Term(this.#deps) : undefined
  }

  close(): void {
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
  return deps.listen(
    new LeaderService(deps.terms, (term) => {
      const listen: BasicDeps['listen'] = (listener) => deps.listen(listener, term)
      return listen(new Service({ ...deps, term, proposals: term.proposals, tasks: term.tasks, listen }))
    }),
  )
}

class LeaderService<Service> extends Leading<Service> implements Lifecycle {
  readonly #terms: Terms
  readonly #create: (term: Term) => Service
  #running: { readonly term: Term; readonly service: Service } | undefined

  constructor(terms: Terms, create: (term: Term) => Service) {
    super()
    this.#terms = terms
    this.#create = create
  }

  get current(): Service | undefined {
    return this.#running?.term.isCurrent === true ? this.#running.service : undefined
  }

  roleChanged(): void {
    const term = this.#terms.current
    if (term !== this.#running?.term) this.#running = term && { term, service: this.#create(term) }
  }
}
