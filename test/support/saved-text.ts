const windows = (text: string): string => text.replaceAll('\n', '\r\n');

/** The ways in which editors and shells save the same text. */
export const savedText: Readonly<Record<string, (text: string) => Buffer>> = {
  'as it is': (text) => Buffer.from(text),
  'Windows line ends': (text) => Buffer.from(windows(text)),
  'UTF-8 with a mark': (text) => Buffer.from(`\ufeff${windows(text)}`),
  'UTF-16': (text) => Buffer.from(`\ufeff${windows(text)}`, 'utf16le'),
  'UTF-16, big end first': (text) => Buffer.from(`\ufeff${text}`, 'utf16le').swap16(),
};
