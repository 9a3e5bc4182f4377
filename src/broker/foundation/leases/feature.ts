/** What a leader records about silent lease holders, so that the next leader continues their timeouts. */
import { defineFeature } from '../api/feature.ts'
import { LeaseSilences } from './silences.ts'

export const leaseFeature = defineFeature({
  directory: 'foundation/leases',
  tables: () => ({ leaseSilences: new LeaseSilences() }),
})
