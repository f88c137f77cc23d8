/** Returns a function that tells the milliseconds since now, by whichever clock has advanced further. */
export function stopwatch(): () => number {
  // The monotonic clock may stand still while the machine sleeps, and the wall clock may be set back.
  const monotonic = performance.now();
  const wall = Date.now();
  return () => Math.max(performance.now() - monotonic, Date.now() - wall);
}
