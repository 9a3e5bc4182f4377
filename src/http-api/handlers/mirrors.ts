import { MirrorAdmin } from '../../client/admin/migration/mirrors.ts'
import type { Handlers } from './context.ts'

export const mirrorHandlers = {
  async listMirrors(_input, { client }) {
    const { mirrors, unavailable } = await new MirrorAdmin(client.connection).list()
    const items = mirrors.map(({ name, broker, namesrvs, sourceBroker, topics, phase, progress, promotion }) => ({
      name,
      broker,
      nameServers: [...namesrvs],
      sourceBroker,
      topics: [...topics],
      phase,
      topicCount: progress.topicCount,
      lagMessages: progress.lagMessages,
      lagMs: progress.lagMs,
      problems:
        phase === 'promoted' ? [...(promotion?.obstacles ?? [])] : progress.problems.map(({ message }) => message),
    }))
    return { items, unavailable: unavailable.map(({ broker }) => broker) }
  },
} satisfies Partial<Handlers>
