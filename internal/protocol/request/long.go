package request

import "time"

// LongReadTime is how long a replica continues one read.
const LongReadTime = 30 * time.Second
