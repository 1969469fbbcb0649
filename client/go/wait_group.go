package coterie

import "sync"

// waitGroup adds the method that [sync.WaitGroup] has only from Go 1.25 on.
type waitGroup struct{ sync.WaitGroup }

// Go runs a task in a goroutine that Wait waits for.
func (g *waitGroup) Go(task func()) {
	g.Add(1)
	go func() {
		defer g.Done()
		task()
	}()
}
