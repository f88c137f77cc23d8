package door

import "sync"

const ballastBytes = 32 << 20

// ballast allocates memory that stays reachable, but is never touched.
var ballast = sync.OnceValue(func() []byte { return make([]byte, ballastBytes) })

// CollectRarely makes the garbage collector run less often for the rest of the process's life. The heap of a command or
// a proxy is so small that it would be collected many times a second, and each collection shrinks the stacks of a
// proxy's goroutines, which must then grow again. A higher GOGC would help too, but it would multiply the memory that a
// large response needs.
func CollectRarely() { ballast() }
