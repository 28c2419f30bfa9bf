/* Classifies the error responses of S3. */

const TRANSIENT_STATUSES: readonly number[] = [408, 429, 500, 502, 503, 504];
/** The AWS SDK retries these codes for timeouts and throttling, whatever the status is. */
const TRANSIENT_CODES: readonly string[] = [
  'BandwidthLimitExceeded',
  'EC2ThrottledException',
  'LimitExceededException',
  'PriorRequestNotComplete',
  'ProvisionedThroughputExceededException',
  'RequestLimitExceeded',
  'RequestThrottled',
  'RequestThrottledException',
  'RequestTimeout',
  'RequestTimeoutException',
  'SlowDown',
  'ThrottledException',
  'Throttling',
  'ThrottlingException',
  'TimeoutError',
  'TooManyRequestsException',
  'TransactionInProgressException',
];

export function isTransient(status: number, code: string): boolean {
  return TRANSIENT_STATUSES.includes(status) || TRANSIENT_CODES.includes(code);
}

/** A revoked session is reported as a plain `403 AccessDenied`, and an expired one with the status 400. */
export function rejectsCredentials(status: number, code: string): boolean {
  return status === 401 || status === 403 || /^(ExpiredToken|InvalidToken|TokenRefreshRequired)/.test(code);
}

export function rejectsRegion(code: string): boolean {
  return /^(PermanentRedirect|AuthorizationHeaderMalformed|IllegalLocationConstraint|InvalidRegion)/.test(
    code,
  );
}

export function rejectsTime(code: string): boolean {
  return /^Request(TimeTooSkewed|Expired|InTheFuture)$/.test(code);
}
