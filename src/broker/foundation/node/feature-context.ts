/** The names that features provide to each other. A feature sees only those that the layer rule lets it use. */
import { type AnyFeature, provide, wired } from '../api/feature.ts'
import { mayUse } from '../api/layers.ts'

/** What each feature has provided in one pass. */
export type Provisions = readonly (readonly [provider: AnyFeature, parts: object])[]

export class FeatureContext {
  /** Everything that has been provided so far. */
  readonly all: object
  readonly provisions: [provider: AnyFeature, parts: object][] = []
  readonly #views: ReadonlyMap<AnyFeature, object>

  /** Every feature sees `shared`, and what `ownOf` returns for it. */
  constructor(features: readonly AnyFeature[], shared: object, ownOf: (feature: AnyFeature) => object = () => ({})) {
    this.all = { ...shared }
    this.#views = new Map(features.map((feature) => [feature, { ...shared, ...ownOf(feature) }]))
  }

  /** The argument for the functions of a feature. It also receives what is provided later. */
  of(feature: AnyFeature): never {
    return wired(this.#views.get(feature))
  }

  add(provider: AnyFeature, parts: object = {}): void {
    provide(this.all, parts)
    this.provisions.push([provider, parts])
    for (const [user, view] of this.#views) if (mayUse(user, provider.directory)) Object.assign(view, parts)
  }
}
