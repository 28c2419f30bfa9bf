// A NestJS app with BullMQ, sessions, a cache, rate limits and Socket.IO. Only wiring.ts knows where their data is.
/* eslint-disable @typescript-eslint/no-extraneous-class -- a module of NestJS is an empty class */
import { BullModule, InjectQueue, Processor, WorkerHost } from '@nestjs/bullmq';
import { Cache, CACHE_MANAGER, CacheModule } from '@nestjs/cache-manager';
import { Controller, Get, Inject, Module, Param, Post, Session } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { IoAdapter } from '@nestjs/platform-socket.io';
import { WebSocketGateway, WebSocketServer } from '@nestjs/websockets';
import { Job, Queue } from 'bullmq';
import { rateLimit } from 'express-rate-limit';
import session from 'express-session';
import { Server } from 'socket.io';
import { connect } from './wiring';

@WebSocketGateway()
class News {
  @WebSocketServer() server!: Server;
}

@Processor('mail', { lockDuration: 5000, stalledInterval: 5000 })
class Mailer extends WorkerHost {
  constructor(private readonly news: News) {
    super();
  }

  async process(job: Job<{ to: string }>) {
    this.news.server.emit('sent', job.data.to);
  }
}

@Controller()
class Shop {
  constructor(
    @InjectQueue('mail') private readonly mail: Queue,
    @Inject(CACHE_MANAGER) private readonly cache: Cache,
    private readonly news: News,
  ) {}

  @Post('login/:user')
  logIn(@Session() data: { user?: string }, @Param('user') user: string) {
    data.user = user;
  }

  @Get('me')
  me(@Session() data: { user?: string }) {
    return data.user ?? 'nobody';
  }

  @Get('prices/:item')
  price(@Param('item') item: string) {
    return this.cache.wrap(item, async () => Math.random(), 600_000);
  }

  @Post('mails/:to')
  async send(@Param('to') to: string) {
    return (await this.mail.add('welcome', { to }, { removeOnComplete: 1000 })).id;
  }

  @Get('mails/:id')
  state(@Param('id') id: string) {
    return this.mail.getJobState(id);
  }

  @Get('online')
  async online() {
    return (await this.news.server.fetchSockets()).length;
  }
}

async function main() {
  const { connection, cache, sessions, hits, logins, sockets, close } = await connect();

  @Module({
    imports: [
      BullModule.forRoot({ connection }),
      BullModule.registerQueue({ name: 'mail' }),
      CacheModule.register({ stores: [cache] }),
    ],
    controllers: [Shop],
    providers: [News, Mailer],
  })
  class App {}

  class SharedSockets extends IoAdapter {
    override createIOServer(port: number, options?: object) {
      return super.createIOServer(port, options).adapter(sockets);
    }
  }

  const app = await NestFactory.create(App);
  app.use(rateLimit({ windowMs: 60_000, limit: 100_000, store: hits }));
  app.use('/login', rateLimit({ windowMs: 600_000, limit: 5, store: logins }));
  app.use(session({ store: sessions, secret: process.env.SECRET!, resave: false, saveUninitialized: false }));
  app.useWebSocketAdapter(new SharedSockets(app));
  process.once('SIGTERM', () => app.close().then(close));
  await app.listen(Number(process.env.PORT), '127.0.0.1');
}

void main();
