import { expect, test } from 'vitest'
import { Admin } from '../../../src/client/index.ts'
import { silentLog } from '../../../src/lib/log.ts'
import { localNamesrvOptions } from '../../../src/local-cluster/cluster-directory.ts'
import { startNamesrv } from '../../../src/process/start-namesrv.ts'
import { opened } from '../../support/open.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { startCluster } from '../../support/cluster.ts'

test('administration sees the cluster although one name server has no registrations', async () => {
  const cluster = opened(await startCluster({ nodes: 1 }))
  const own = opened(new Admin({ namesrv: cluster.namesrv }))
  await own.createTopic({ topic: 'T' })
  await until('the route', () => own.route('T'))
  const { port } = opened(await startNamesrv(localNamesrvOptions(temporaryDirectory(), 0), silentLog))
  // Each client begins with a name server of its own choice.
  for (let client = 0; client < 10; client++) {
    const admin = opened(new Admin({ namesrv: `127.0.0.1:${port};${cluster.namesrv}` }))
    expect(await admin.brokers()).toHaveLength(1)
    expect(await admin.topics()).toContain('T')
  }
})
