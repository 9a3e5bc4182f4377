/** Makes a broker process the next version: `node --import` this module. */
import { nextLevelFeature } from './next-level.ts'

Reflect.set(globalThis, Symbol.for('raftmq.moreFeatures'), [nextLevelFeature])
