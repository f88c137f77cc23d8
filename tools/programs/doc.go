// Package programs tests that no program can halt or split the replicas, or prevent its own replacement. It runs four
// pbftd processes with keys and two administrators, and changes them only with the commands that users run.
//
//	go -C tools test -count=1 -v ./programs
//
// The tests need Linux, and the one with small disks needs "unshare -rm". They build pbft and pbftd, unless PBFT_BIN
// holds the absolute path of a directory with both. The flag -artifacts keeps the logs and the data.
package programs
