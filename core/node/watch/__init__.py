"""The nodes watch the leader, and replace it if it withholds its work (docs/internals/consensus.md).

A leader that leaves a debt unpaid loses its view within the grace plus 10 checks:

1. Each honest follower finds the debt within 6 checks, from its own bars, log and link to the gateway. No deadline,
   clock or statement of the leader enters the count.
2. Only payment resets a debt's age. Other orders, or a change of an exit's size, do not.
3. The record belongs to the leader, not to the view, and a follower gives up again at every late check. A renewal of
   the view brings it back for one check at most, which is less than the age at which a view can be renewed again.
4. So once f + 1 honest followers have reached the limit, they give up the same view, and all others follow.

Giving up a view is always safe, so a mistaken follower costs only time. Checks that `obstacles` excuses lengthen the
bound. If f + 1 leaders in turn were late, one of them was honest, so the grace doubles.
"""
