import { MirrorAdmin } from '../../client/admin/migration/mirrors.ts'
import type { Handlers } from './context.ts'

export const mirrorHandlers = {
  async listMirrors(_input, { client }) {
    const { mirrors, unavailable } = await new MirrorAdmin(client.connection).list()
    const items = mirrors.map(({ namesrvs, progress, promotion, ...mirror }) => ({
      ...mirror,
      ...progress,
      nameServers: namesrvs,
      problems:
        mirror.phase === 'promoted' ? (promotion?.obstacles ?? []) : progress.problems.map((one) => one.message),
    }))
    return { items, unavailable: unavailable.map(({ broker }) => broker) }
  },
} satisfies Partial<Handlers>
