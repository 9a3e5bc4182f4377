import { readAuditLog } from '../../client/admin/access/audit.ts'
import type { Handlers } from './context.ts'

export const auditHandlers = {
  async listAudit({ cursor: before, ...query }, { client }) {
    const { entries, cursor, unavailable } = await readAuditLog(client.connection, { before, ...query })
    return {
      items: entries.map((entry) => ({ ...entry, user: entry.user || null, error: entry.error || null })),
      cursor,
      unavailable: unavailable.map(({ broker }) => broker),
    }
  },
} satisfies Partial<Handlers>
