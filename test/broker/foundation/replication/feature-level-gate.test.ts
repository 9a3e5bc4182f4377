import { expect, test } from 'vitest'
import { levelRefusal } from '../../../../src/broker/foundation/metadata/feature-level.ts'
import { logStartCommands } from '../../../../src/broker/foundation/metadata/log-start-table.ts'
import { setup } from './proposals-fixture.ts'

test('a command that needs a higher feature level does not enter the log', async () => {
  const fixture = setup()
  const command = logStartCommands.move({ offset: 1 })
  fixture.formatError = levelRefusal(7, 8, command.table)
  await expect(fixture.proposals.command(command)).rejects.toThrow(
    'logStart needs feature level 8, but the group is at level 7; upgrade every node, then run raftmq upgrade finalize --broker GROUP',
  )
  fixture.formatError = undefined
  const admitted = fixture.proposals.command(command)
  fixture.proposals.close()
  await expect(admitted).rejects.toThrow('shutting down')
})
