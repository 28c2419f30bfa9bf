/*
 * Secrets land in the wrong setting, because container variables and their files are easily confused. From there they would
 * reach errors, logs and the names of files.
 */

const TOKEN = /cw_[\w.-]{1,64}_[A-Za-z0-9]{32,}/;
const PEM_KEY = /-----BEGIN [A-Z ]*PRIVATE KEY-----[^]*?(?:-----END [A-Z ]*PRIVATE KEY-----|$)/;
/** Any PEM text in Base64, as in a Kubernetes secret that was not decoded. */
const ENCODED_PEM = /LS0tLS1CRUdJTi(?:[A-Za-z0-9+/=]|\r?\n|\\n)*/;
const USER_IN_URL = /:\/\/[^/\s]*@/;

/** Returns what kind of secret a text certainly contains; null if none. */
export function secretIn(text: string): string | null {
  if (TOKEN.test(text)) return 'a token';
  if (PEM_KEY.test(text)) return 'a private key';
  if (ENCODED_PEM.test(text)) return 'a key or certificate in Base64';
  return USER_IN_URL.test(text) ? 'a URL with a user or password' : null;
}

/** The end of the message that refuses a setting with a secret. */
export function misplacedSecret(kind: string): string {
  return (
    `contains ${kind}, which is not shown. Pass a token as token (CORDWOOD_TOKEN) or the path of its file as tokenFile, ` +
    "a key as the path of its file, and a bucket's credentials in the AWS variables"
  );
}

/** Hiding may go by appearance, because it decides nothing. So it also covers a backup key, and a key without its PEM lines. */
const HIDDEN = new RegExp(
  [TOKEN, PEM_KEY, ENCODED_PEM, /(?<![\w/.:-])(?:[0-9a-fA-F]{64}|M[A-Za-z0-9+/]{60,}={0,2})(?![\w/.-])/]
    .map(({ source }) => source)
    .join('|'),
  'g',
);

/** Returns a message without the secrets in it. */
export function withoutSecrets(text: string): string {
  return text.replace(HIDDEN, '…').replace(/:\/\/\S*@/g, '://…@');
}
