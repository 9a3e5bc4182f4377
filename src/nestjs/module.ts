import { ConfigurableModuleBuilder, type ConfigurableModuleHost } from '@nestjs/common'
import { RaftmqClient, type RaftmqClientOptions } from './client.ts'

/** Options that `register` and `registerAsync` accept in addition to those of the client. */
export interface RaftmqModuleExtras {
  /** The client's injection token, for applications with several clients. Default: the class `RaftmqClient`. */
  readonly name?: string | symbol | undefined
  /** Whether all modules can inject the client without importing this one. Default false. */
  readonly isGlobal?: boolean | undefined
}

/** The interface of the `useClass` and `useExisting` providers of `registerAsync`. */
export interface RaftmqOptionsFactory {
  createRaftmqOptions(): RaftmqClientOptions | Promise<RaftmqClientOptions>
}

const built: ConfigurableModuleHost<RaftmqClientOptions, 'register', 'createRaftmqOptions', RaftmqModuleExtras> =
  new ConfigurableModuleBuilder<RaftmqClientOptions>()
    .setFactoryMethodName('createRaftmqOptions')
    .setExtras<RaftmqModuleExtras>({ name: undefined, isGlobal: false }, (definition, { name, isGlobal }) => {
      const client = {
        provide: name ?? RaftmqClient,
        useFactory: (options: RaftmqClientOptions) => new RaftmqClient(options),
        inject: [built.MODULE_OPTIONS_TOKEN],
      }
      const providers = [...(definition.providers ?? []), client]
      return { ...definition, global: isGlobal === true, providers, exports: [client.provide] }
    })
    .build()

/**
 * Provides a {@link RaftmqClient} and closes it with the application.
 *
 * ```ts
 * RaftmqModule.register({ namesrv: '127.0.0.1:9876' })
 * RaftmqModule.registerAsync({ inject: [Config], useFactory: (config: Config) => ({ namesrv: config.namesrv }) })
 * ```
 */
export class RaftmqModule extends built.ConfigurableModuleClass {}
