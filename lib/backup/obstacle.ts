import { CordwoodError, type ErrorCode } from '../../protocol/errors.ts';

export type ObstacleKind = 'severalHistories' | 'severalBranches' | 'badObject' | 'noBase' | 'notEncrypted';

/** Why a backup cannot be restored. The way out differs between the command and a node, so each chooses it by `kind`. */
export class Obstacle extends CordwoodError {
  readonly kind: ObstacleKind;

  constructor(code: ErrorCode, kind: ObstacleKind, message: string, options?: { cause: unknown }) {
    super(code, message, options);
    this.kind = kind;
  }
}
