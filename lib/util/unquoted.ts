/**
 * Removes spaces and quotes around the whole text. A shell does that, but `docker run --env-file`, lists in YAML (`-
 * CORDWOOD_ID="1"`, `- --id="1"`), files of settings and `set` on Windows pass both to the program.
 */
export function unquoted(text: string): string {
  return text
    .trim()
    .replace(/^(["'])(.*)\1$/s, '$2')
    .trim();
}
