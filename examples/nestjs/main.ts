// A NestJS microservice with a request handler, an event handler and an injected client.
// npm start; npm run build && npx tsc -p examples/nestjs && node examples/nestjs/dist/main.js [namesrv]
import process from 'node:process'
import { Controller, Injectable, Module } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { Ctx, EventPattern, MessagePattern, Payload } from '@nestjs/microservices'
import { RaftmqClient, RaftmqContext, RaftmqModule, RaftmqRecord, RaftmqServer } from '@raftmq/nestjs'
import { firstValueFrom, ReplaySubject } from 'rxjs'

const namesrv = process.argv[2] ?? '127.0.0.1:9876'

interface Order {
  readonly customer: string
  readonly prices: number[]
}

@Controller()
class BillingController {
  readonly invoices = new ReplaySubject<string>(1)

  @MessagePattern({ example: 'total' })
  total(@Payload() order: Order): number {
    return order.prices.reduce((sum, price) => sum + price, 0)
  }

  // If this handler throws, the event is retried and finally dead-lettered.
  @EventPattern<string>('example.order', { tags: 'paid' })
  invoice(@Payload() order: Order, @Ctx() context: RaftmqContext): void {
    this.invoices.next(`${order.customer}, ${context.getMessage().tag}`)
  }
}

@Injectable()
class CheckoutService {
  constructor(private readonly client: RaftmqClient) {}

  async checkOut(order: Order): Promise<void> {
    console.log(`total: ${await firstValueFrom(this.client.send<number>({ example: 'total' }, order))}`)
    // Resolves when the event is stored on a majority of the nodes.
    await firstValueFrom(this.client.emit('example.order', new RaftmqRecord(order, { tag: 'paid' })))
  }
}

@Module({
  imports: [RaftmqModule.register({ namesrv })],
  controllers: [BillingController],
  providers: [CheckoutService],
})
class AppModule {}

const strategy = new RaftmqServer({ namesrv, group: 'example-billing' })
const app = await NestFactory.createMicroservice(AppModule, { strategy, logger: ['error'] })
await app.enableShutdownHooks().listen()

await app.get(CheckoutService).checkOut({ customer: 'alice', prices: [12, 30] })
console.log(`invoice: ${await firstValueFrom(app.get(BillingController).invoices)}`)
await app.close()
