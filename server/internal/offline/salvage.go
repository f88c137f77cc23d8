package offline

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/internal/storage/file"
	"github.com/pbft-go/pbft/server/internal/storage/wal"
)

// DescribeDamage returns the text of err. If that is a file.DamageError, it leaves out the advice for a replica whose
// peers are running, which does not apply to a seal.
func DescribeDamage(err error) string {
	if damage, ok := errors.AsType[*file.DamageError](err); ok {
		return fmt.Sprintf("%s is damaged: %v", damage.Path, damage.Found)
	}
	return err.Error()
}

// A readLog is a log that has been read as far as that is possible.
type readLog struct {
	*logReader
	stats   wal.Stats
	answers map[uint64]storage.Answers
	// damage is nil if the log is intact. Otherwise any record may be missing, including the last ones.
	damage error
}

// readWholeLog reads the log and the answer log of the directory dir, which i has open. at describes its saved state.
// observe, which may be nil, sees each record at least once.
func readWholeLog(
	dir string, i *storage.Inspection, at consensus.Restored, observe func(*consensus.Record),
) (log *readLog, err error) {
	log = &readLog{}
	begin := func() (err error) {
		log.logReader, err = newLogReader(setup.Core(i.Config, i.Replica), at)
		return err
	}
	take := func(r *consensus.Record) error {
		if observe != nil {
			observe(r)
		}
		return log.Take(r)
	}

	if err := begin(); err != nil {
		return nil, err
	}
	log.stats, err = i.Replay(take)

	switch _, isDamage := errors.AsType[*file.DamageError](err); {
	case err == nil:
		log.damage = storage.CheckContinuity(dir, log.Recovery)
	case isDamage || errors.Is(err, fs.ErrNotExist):
		log.damage = err
		if err := begin(); err != nil {
			return nil, err
		}

		// A record that makes no sense without a lost one is lost too.
		if err := i.Salvage(func(r *consensus.Record) { _ = take(r) }); err != nil {
			return nil, errors.Join(log.damage, err)
		}
	default:
		return nil, err
	}

	log.answers, _ = i.ReadAnswers() // A replica can do without them.
	log.takeAnswers(log.answers)
	return log, nil
}
