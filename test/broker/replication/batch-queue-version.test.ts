import { expect, test } from 'vitest'
import { createTopics, topicConfig } from '../../../src/broker/metadata/topics.ts'
import { setup } from './proposals-fixture.ts'

test('a batch queue cannot be created while a member does not support batch records', async () => {
  const { commands } = createTopics({ deleted: () => {} })
  const create = (queueType: string) =>
    commands.update([topicConfig('a'), topicConfig('b')], [{}, { '+queue.type': queueType }])
  const fixture = setup()
  fixture.commandVersion = 3
  await expect(fixture.proposals.command(create('BatchCQ'))).rejects.toThrow('complete the upgrade first')
  const admitted = [fixture.proposals.command(create('SimpleCQ'))]
  fixture.commandVersion = 4
  admitted.push(fixture.proposals.command(create('BatchCQ')))
  fixture.proposals.close()
  await Promise.all(admitted.map((proposal) => expect(proposal).rejects.toThrow('shutting down')))
})
