/** What consumer groups have consumed. Other features register their kinds of consumers here. */
import { type BasicDeps, defineFeature } from '../api/feature.ts'
import { ConsumerProgress, type ConsumerProgressDeps } from './consumer-progress.ts'
import { SubscriptionMatches, type SubscriptionMatchesDeps } from './subscription-matches.ts'

type ProgressDeps = Pick<BasicDeps, 'listen'> & SubscriptionMatchesDeps & Omit<ConsumerProgressDeps, 'matches'>

export const progressFeature = defineFeature({
  directory: 'foundation/progress',
  featureLevel: 1,
  services: (deps: ProgressDeps) => ({
    progress: new ConsumerProgress({ ...deps, matches: deps.listen(new SubscriptionMatches(deps)) }),
  }),
})
