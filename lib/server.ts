/** The client port of a node: the binary protocol and HTTP on one port. */
export type * from './node/index.ts';
export { ErrorCodes, type ErrorCode } from '../protocol/errors.ts';
export { startServer } from './built-in/server.ts';
export { createDashboard, type Dashboard, type DashboardOptions } from './built-in/dashboard.ts';
export type { Server } from './server/server.ts';
export type { AuditSettings } from './server/access/access.ts';
export type { ReloadOutcome } from './server/server-options.ts';
export type { ServerOptions } from './server/server-options.ts';
export type { StatsdSettings } from './server/metrics/statsd-settings.ts';
export { defaultLimits } from './server/limits.ts';
export type { GivenLimits, ServerLimits } from './server/limits.ts';
export type { ClientsWithTls, ServerTlsOptions } from './server/tls/server-tls.ts';
export type { CertificateOptions } from './transport/certificates/certificate-store.ts';
