const tasks = new Set<WeakRef<() => void>>();

function runTasks(): void {
  for (const task of tasks)
    try {
      task.deref()?.();
    } catch {
      // An error here would change the program's exit status, and keep its own listeners from running.
    }
}

/**
 * Calls `task` if the process exits before the returned function is called. It must do its work synchronously. The task
 * lives only as long as that function is kept, so an owner that was abandoned can still be collected.
 */
export function atExit(task: () => void): () => void {
  const entry = { task, ref: new WeakRef(task) };
  if (tasks.add(entry.ref).size === 1) process.on('exit', runTasks);
  return () => {
    if (tasks.delete(entry.ref) && tasks.size === 0) process.off('exit', runTasks);
  };
}
