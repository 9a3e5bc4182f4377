/**
 * A request names only the attributes that change, so whether it touches a limit that rejects sends depends on the
 * topic.
 */
import type { Foundation } from '../../foundation/foundation.ts'
import { adminOperations } from '../../management/admin/operations.ts'
import type { RequestOf } from '../../foundation/api/operation.ts'
import { onCluster, type Permission } from '../../foundation/api/permissions.ts'
import { type Definitions, keyOf, mergeChanges } from '../../management/definitions/definitions-table.ts'
import { definitionOperations } from '../../management/definitions/operations.ts'
import { alterAttributes, type AttributeChanges } from '../../foundation/metadata/attributes.ts'
import { changesProtection } from '../../foundation/metadata/topic-limits.ts'
import { staticTopicOperations } from '../static-topics/operations.ts'
import type { StaticTopics } from '../static-topics/static-topics.ts'

export interface LimitPermissionsDeps extends Foundation {
  readonly staticTopics: StaticTopics
  readonly definitions: Definitions
}

/**
 * Requires the `Update` permission on the cluster to change the limits of a topic that rejects sends, or that would
 * reject them after the change. Setting such a limit needs the same permission.
 */
export function guardRejectingLimits({ authorizer, topics, staticTopics, definitions }: LimitPermissionsDeps): void {
  function toChange(topic: string, changes: AttributeChanges | undefined, cluster: string): readonly Permission[] {
    // The topic may exist only in other broker groups.
    const variants = definitions.get(keyOf('topic', topic))?.variants ?? []
    const known = [
      topics.get(topic)?.attributes,
      staticTopics.live(topic)?.config.attributes,
      ...variants.map((variant) => alterAttributes({}, mergeChanges(variant.earlier, variant.changes))),
    ]
    const isGuarded = known.some(
      (current) => current && changesProtection(current, alterAttributes(current, changes ?? {})),
    )
    return isGuarded ? onCluster('Update')(undefined, cluster) : []
  }
  authorizer.addRequirement(adminOperations.updateTopics, ({ topics: updates }, cluster) =>
    updates.flatMap(({ topicName, attributes }) => toChange(topicName, attributes, cluster)),
  )
  const toDefine = ({ topic }: RequestOf<typeof adminOperations.checkTopicUpdate>, cluster: string) =>
    toChange(topic.topicName, topic.attributes, cluster)
  authorizer.addRequirement(definitionOperations.defineTopic, toDefine)
  authorizer.addRequirement(adminOperations.checkTopicUpdate, toDefine)
  const toUpdate = ({ topic, attributes }: RequestOf<typeof staticTopicOperations.checkStaticTopic>, cluster: string) =>
    toChange(topic, attributes, cluster)
  authorizer.addRequirement(staticTopicOperations.updateStaticTopic, toUpdate)
  authorizer.addRequirement(staticTopicOperations.checkStaticTopic, toUpdate)
}
