import { InputError, NodeError } from "./errors.js";

const FIRST_PAUSE_MS = 50;
const LONGEST_PAUSE_MS = 2_000;
const LONGEST_TIMER_MS = 2 ** 31 - 1;

/**
 * The deadline, the cancellation and the growing pauses that the attempts of one call share. It
 * avoids `AbortSignal.any` and `AbortSignal.timeout`, which React Native lacks.
 */
export class Operation {
  readonly #controller = new AbortController();
  readonly #deadline: number;
  readonly #release: () => void;
  #pauseMs = FIRST_PAUSE_MS;
  #lastError?: NodeError;
  #reason: unknown;

  constructor(timeoutMs: number, outer?: AbortSignal) {
    if (!(timeoutMs > 0)) throw new InputError(`the timeout must be positive, not ${timeoutMs}`);
    this.#deadline = performance.now() + timeoutMs;
    const cancel = () => this.end(outer?.reason ?? new Error("the call was aborted"));
    const expire = () => {
      const earlier = this.#lastError ? ` (after ${this.#lastError.message})` : "";
      const message = `there was no result within ${timeoutMs / 1000} s${earlier}`;
      this.end(new NodeError("DEADLINE_EXCEEDED", message, { retryable: true }));
    };
    const timer = timeoutMs <= LONGEST_TIMER_MS ? setTimeout(expire, timeoutMs) : undefined;
    outer?.addEventListener("abort", cancel);
    this.#release = () => {
      clearTimeout(timer);
      outer?.removeEventListener("abort", cancel);
    };
    if (outer?.aborted) cancel();
  }

  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  end(reason?: unknown): void {
    this.#reason ??= reason;
    this.#release();
    this.#controller.abort();
  }

  throwIfEnded(): void {
    if (this.signal.aborted) throw this.#reason;
  }

  madeProgress(): void {
    this.#pauseMs = FIRST_PAUSE_MS;
  }

  /** Waits before the next attempt, or throws if another attempt is pointless. */
  async pauseAfter(error: unknown): Promise<void> {
    this.throwIfEnded();
    if (!(error instanceof NodeError) || !error.retryable) throw error;
    const pauseMs = Math.max(error.retryAfterMs, (this.#pauseMs * (1 + Math.random())) / 2);
    if (performance.now() + pauseMs >= this.#deadline) throw error;
    this.#lastError = error;
    this.#pauseMs = Math.min(2 * this.#pauseMs, LONGEST_PAUSE_MS);
    await new Promise<void>((resolve) => {
      const wake = () => {
        clearTimeout(timer);
        this.signal.removeEventListener("abort", wake);
        resolve();
      };
      const timer = setTimeout(wake, pauseMs);
      this.signal.addEventListener("abort", wake);
    });
  }
}
