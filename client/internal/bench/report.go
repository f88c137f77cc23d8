package bench

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/base/platform"
)

// A Report holds the results of one point of a benchmark.
type Report struct {
	Workload string `json:"workload"`
	Replicas int    `json:"replicas"`
	// Answered is the number of replicas whose status was available at the end.
	Answered int `json:"replicas_answered"`
	// Started is the number of replica processes that started during the measurement.
	Started        int               `json:"replica_processes_started"`
	Outstanding    int               `json:"outstanding"`
	Clients        int               `json:"clients"`
	Connections    int               `json:"connections"`
	OperationBytes int               `json:"operation_bytes"`
	TargetRate     float64           `json:"target_rate_per_s"` // 0 for a closed loop
	StartSeconds   float64           `json:"start_s"`           // until every client id has had one answer
	Seconds        float64           `json:"duration_s"`
	Requests       uint64            `json:"requests"`   // answered during the measurement
	Outlasting     uint64            `json:"outlasting"` // still waiting at its end
	Unanswered     uint64            `json:"unanswered"` // outlasting, and given up on
	Errors         uint64            `json:"errors"`
	ErrorTexts     map[string]uint64 `json:"error_texts,omitempty"`
	Throughput     float64           `json:"throughput_per_s"`
	Latency        latencies         `json:"latency_us"`
	CPU            cpuPerRequest     `json:"cpu_us_per_request"`
	PeakMemory     uint64            `json:"peak_memory_bytes"` // summed over the replicas' processes
	ClientMemory   uint64            `json:"client_peak_memory_bytes"`
}

// latencies are percentiles in microseconds. They include the requests that outlast the measurement.
type latencies struct {
	P50  int64 `json:"p50"`
	P90  int64 `json:"p90"`
	P99  int64 `json:"p99"`
	P999 int64 `json:"p999"`
	Max  int64 `json:"max"`
}

// cpuPerRequest is the CPU time per request, in microseconds.
type cpuPerRequest struct {
	Client   float64 `json:"client"`
	Replicas float64 `json:"replicas"`
	Total    float64 `json:"total"`
}

func newReport(o *Options, f *figures, took time.Duration, begin, end usage) *Report {
	q := f.latency.ValueAtQuantile
	r := &Report{
		Workload: o.workload, Replicas: end.members, Answered: end.answered, Outstanding: o.outstanding,
		Clients: o.clients, Connections: o.connections, OperationBytes: o.size, TargetRate: o.rate,
		Seconds: took.Seconds(), Requests: f.answered, ErrorTexts: f.errors,
		Throughput:   float64(f.answered) / took.Seconds(),
		Latency:      latencies{P50: q(50), P90: q(90), P99: q(99), P999: q(99.9), Max: f.latency.Max()},
		Outlasting:   f.outlasting,
		Unanswered:   f.unanswered,
		ClientMemory: end.clientB,
	}
	for _, n := range f.errors {
		r.Errors += n
	}
	var replicas uint64
	replicas, r.PeakMemory, r.Started = end.cpuSince(&begin)
	if n := float64(r.Requests); n > 0 {
		r.CPU = cpuPerRequest{Client: float64(end.clientUS-begin.clientUS) / n, Replicas: float64(replicas) / n}
		r.CPU.Total = r.CPU.Client + r.CPU.Replicas
	}
	return r
}

func (r *Report) table() []byte {
	var b bytes.Buffer
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	loop := r.loop()
	if r.TargetRate > 0 {
		loop += fmt.Sprintf(", %.0f/s requested", r.TargetRate)
	}
	fmt.Fprintf(w, "workload\t%s, %d bytes, %s\n", r.Workload, r.OperationBytes, loop)
	fmt.Fprintf(w, "in flight\tat most %d, from %d client ids on %d connections\n", r.Outstanding, r.Clients,
		r.Connections)
	fmt.Fprintf(w, "start\t%.2f s, until every client id had an answer\n", r.StartSeconds)
	fmt.Fprintf(w, "requests\t%d in %.1f s, %d errors, %d still in flight\n", r.Requests, r.Seconds, r.Errors,
		r.Outlasting)
	fmt.Fprintf(w, "throughput\t%.0f/s\n", r.Throughput)
	l := r.Latency
	fmt.Fprintf(w, "latency ms\tp50 %s  p90 %s  p99 %s  p99.9 %s  max %s\n",
		ms(l.P50), ms(l.P90), ms(l.P99), ms(l.P999), ms(l.Max))
	fmt.Fprintf(w, "CPU us/request\tclient %.2f + replicas %.2f = %.2f\n", r.CPU.Client, r.CPU.Replicas, r.CPU.Total)
	fmt.Fprintf(w, "peak memory\treplicas %d MiB, client %d MiB\n", r.PeakMemory>>20, r.ClientMemory>>20)
	for _, remark := range r.remarks() {
		fmt.Fprintf(w, "%s\t%s\n", remark[0], remark[1])
	}
	_ = w.Flush() // Writing to memory cannot fail.
	return b.Bytes()
}

// loop returns "open loop" or "closed loop".
func (r *Report) loop() string {
	if r.TargetRate > 0 {
		return "open loop"
	}
	return "closed loop"
}

// remarks returns the problems that occurred, each as a category and a description.
func (r *Report) remarks() (all [][2]string) {
	if r.Answered < r.Replicas {
		text := fmt.Sprintf("%d of %d replicas did not report their CPU and memory", r.Replicas-r.Answered, r.Replicas)
		all = append(all, [2]string{"not counted", text})
	}
	if r.Started > 0 {
		all = append(all, [2]string{
			"not counted", fmt.Sprintf("CPU and memory of %d replica processes that started during the load", r.Started),
		})
	}
	if r.Unanswered > 0 {
		text := fmt.Sprintf("%d requests, whose latencies count only until the benchmark ended", r.Unanswered)
		all = append(all, [2]string{"unanswered", text})
	}
	for _, text := range slices.Sorted(maps.Keys(r.ErrorTexts)) {
		all = append(all, [2]string{"error", fmt.Sprintf("%d times %s", r.ErrorTexts[text], escape.Printable(text))})
	}
	return all
}

func ms(us int64) string { return fmt.Sprintf("%.2f", float64(us)/1000) }

// usage is the CPU time and memory that the cluster's processes and this process have used so far.
type usage struct {
	clientUS uint64 // CPU time of this process, in microseconds
	clientB  uint64 // peak resident memory of this process, in bytes
	replicas map[process]processUsage
	members  int // number of replicas that were asked
	answered int // number of replicas that answered
}

// process is one process of the cluster, which may run several replicas.
type process struct {
	host string
	pid  uint32
}

type processUsage struct{ cpuUS, peakB uint64 }

// takeUsage returns the current usage of this process and of the replicas. It omits replicas that do not answer.
func takeUsage(replicas []Replica) usage {
	u := usage{replicas: map[process]processUsage{}, members: len(replicas)}
	for _, r := range replicas {
		if r.Status == nil {
			continue
		}
		u.answered++
		s := r.Status
		p := process{host: r.Host, pid: s.GetPid()}
		// Replicas that share a process report the same counters, sampled at slightly different times.
		u.replicas[p] = processUsage{
			cpuUS: max(u.replicas[p].cpuUS, s.GetCpuUserUs()+s.GetCpuSystemUs()),
			peakB: max(u.replicas[p].peakB, s.GetResidentPeakBytes()),
		}
	}

	own := platform.OwnUsage()
	u.clientUS = uint64(own.CPU().Microseconds())
	u.clientB = own.Peak
	return u
}

// cpuSince returns the CPU time used since before by the processes that appear in both samples, and the sum of their
// peak memory. It also returns the number of processes that started in between.
func (u *usage) cpuSince(before *usage) (us, peakB uint64, started int) {
	for p, now := range u.replicas {
		then, ok := before.replicas[p]
		if ok && now.cpuUS >= then.cpuUS {
			us += now.cpuUS - then.cpuUS
			peakB += now.peakB
		} else {
			started++
		}
	}
	return us, peakB, started
}
