---------------------------- MODULE AttemptModel ----------------------------
(* A model fails unless it reaches each of its witnesses, so that no         *)
(* property holds only because nothing happens. TLC's register 1 holds the   *)
(* witnesses that are still missing, which needs a run with one worker.      *)
EXTENDS Attempts

CONSTANT Witnesses
ASSUME TLCSet(1, Witnesses)

Pays(a) == \E id \in Paid(a) : ~IsHandover(id)

Shows(name, s) ==
    CASE name = "batch" -> \E a \in Executable : Cardinality(Paid(a)) > 1
      [] name = "rivals" -> \E a, c \in Executable : a # c /\ a.anchor = c.anchor
      [] name = "second anchor" -> \E a \in Executable : Pays(a) /\ a.anchor.path # <<>>
      [] name = "second try" -> \E a \in Executable : \E id \in Paid(a) : Pays(a) /\ id.try = 1
      [] name = "both branches pay" ->
             \A b \in DOMAIN logs : \E a \in Executable \ logs[b].attempts : Pays(a)
      [] name = "both roots pay" ->
             CanExecuteBoth(LAMBDA a, c : Pays(a) /\ Pays(c) /\ a.anchor.root # c.anchor.root)
      [] name = "paid after handover" ->
             \E a \in Executable : Pays(a) /\ a.anchor.owner > a.anchor.root[2]
      [] name = "third account pays" -> \E a \in Executable : Pays(a) /\ a.anchor.owner = 2
      [] name = "false failure" -> \E k \in In(s, "FAILED") : CanBePaid(s.ballots[k].id)
      [] name = "given up too late" -> In(s, "CONFIRMED") \cap GivenUp(s) # {}
      [] name = "cancelled" -> \E k \in In(s, "FAILED") : IsObserved(s, k, "CANCELLED")
      [] name = "nonce taken" -> \E k \in In(s, "FAILED") : IsObserved(s, k, "NONCE_TAKEN")
      [] name = "missing root" -> final = {} /\ In(s, "FAILED") # {}
      [] name = "paid after missing root" ->
             \E k \in In(s, "FAILED"), j \in In(s, "CONFIRMED") : j > k /\ IsObserved(s, k, "NONCE_TAKEN")
      [] name = "cancelled while paused" ->
             IsStopped(0) /\ \E a \in Complete : \A n \in DOMAIN paused : a \notin paused[n]
      [] name = "private completion" ->
             \E a \in Complete : Pays(a) /\ Cardinality({n \in Honest : a \in signed[n]}) < T

\* TLC must refute this invariant, which it does when it has reached the last witness.
WitnessIsMissing ==
    /\ TLCSet(1, {name \in TLCGet(1) : \A b \in DOMAIN logs : ~Shows(name, logs[b])})
    /\ TLCGet(1) # {}
=============================================================================
