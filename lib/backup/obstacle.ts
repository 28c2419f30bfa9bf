import { CordwoodError, type ErrorCode } from '../../protocol/errors.ts';

export type ObstacleReason = 'severalHistories' | 'severalBranches' | 'badObject' | 'noBase' | 'notEncrypted';

/** Why a backup cannot be restored. The way out differs between the command and a node, so each chooses it by `reason`. */
export class Obstacle extends CordwoodError {
  readonly reason: ObstacleReason;

  constructor(code: ErrorCode, reason: ObstacleReason, message: string, options?: { cause: unknown }) {
    super(code, message, options);
    this.reason = reason;
  }
}
