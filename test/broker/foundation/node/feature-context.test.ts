import { expect, expectTypeOf, test } from 'vitest'
import { defineFeature, type ForbiddenUses } from '../../../../src/broker/foundation/api/feature.ts'
import { FeatureContext } from '../../../../src/broker/foundation/node/feature-context.ts'

const low = defineFeature({
  directory: 'foundation/low',
  services: (deps: { readonly middle?: string }) => ({ low: deps.middle }),
})
const middle = defineFeature({
  directory: 'messaging/middle',
  services: (deps: { readonly low: unknown }) => ({ middle: deps.low }),
  handlers: (_deps: { readonly first: unknown }) => ({}),
})
const first = defineFeature({
  directory: 'extensions/first',
  services: (deps: { readonly middle: unknown; readonly second: unknown }) => ({ first: deps.second }),
})
const second = defineFeature({
  directory: 'extensions/second',
  requires: ['extensions/first'],
  services: (deps: { readonly first: unknown }) => ({ second: deps.first }),
})
const features = [low, middle, first, second] as const

test('the compiler names each dependency that breaks the layer rule, even an optional one', () => {
  expectTypeOf<ForbiddenUses<(typeof features)[number]>>().toEqualTypeOf<
    | 'foundation/low takes middle from messaging/middle'
    | 'messaging/middle takes first from extensions/first'
    | 'extensions/first takes second from extensions/second'
  >()
})

test('the context of a feature has only the lower layers and the extensions that it requires', () => {
  const context = new FeatureContext(features, { clock: 0 })
  const views = features.map((feature): object => context.of(feature))
  for (const feature of features) context.add(feature, { [feature.directory.replace(/.*\//, '')]: 0 })
  expect(views.map((view) => Object.keys(view).join(' '))).toEqual([
    'clock low',
    'clock low middle',
    'clock low middle first',
    'clock low middle first second',
  ])
})
