/**
 * Groups, leader election, locks, maps and task queues through a Coterie sidecar. Start at {@link dev.coterie.Coterie}.
 *
 * <p>A call returns a future that fails with a {@link dev.coterie.CoterieException}. An argument that cannot be sent
 * throws at once. Listeners and continuations never run on the client's I/O thread, so they may block.
 *
 * <p>{@code cancel} and {@code orTimeout} on the returned future end the call, and leave no member, waiter or lock
 * behind. So does an interrupt of a thread in {@code get} for a join, an acquire or a {@code lead}. As always in Java,
 * a {@code get} that times out leaves the call running, and cancelling a dependent stage does not reach it.
 */
package dev.coterie;
