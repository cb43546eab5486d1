---------------------------- MODULE AttemptModel ----------------------------
(* A model fails unless it reaches each of its witnesses, so that no         *)
(* property holds only because nothing happens. TLC's register 1 holds the   *)
(* witnesses that are still missing, which needs a run with one worker.      *)
EXTENDS Attempts

CONSTANT Witnesses
ASSUME TLCSet(1, Witnesses)

Pays(a) == \E id \in Paid(a) : ~IsHandover(id)
CompletedInPause == {a \in Complete : \E group \in Stoppers(0) : a \notin SignedBefore(group)}

Shows(name, s) ==
    CASE name = "batch" -> \E a \in Executable : Cardinality(Paid(a)) > 1
      [] name = "rivals" -> \E a, c \in Executable : a # c /\ a.slot = c.slot
      [] name = "second anchor" -> \E a \in Executable : Pays(a) /\ a.slot.path # <<>>
      [] name = "second try" -> \E a \in Executable : \E id \in Paid(a) : Pays(a) /\ id.try = 1
      [] name = "both branches pay" ->
             \A b \in DOMAIN logs : \E a \in Executable \ logs[b].attempts : Pays(a)
      [] name = "both roots pay" ->
             CanExecuteBoth(LAMBDA a, c : Pays(a) /\ Pays(c) /\ a.slot.root # c.slot.root)
      [] name = "paid after handover" ->
             \E a \in Executable : Pays(a) /\ a.slot.owner > a.slot.root[2]
      [] name = "third account pays" -> \E a \in Executable : Pays(a) /\ a.slot.owner = 2
      [] name = "false failure" -> \E k \in In(s, "FAILED") : CanBePaid(s.ballots[k].id)
      [] name = "given up too late" -> In(s, "CONFIRMED") \cap GivenUp(s) # {}
      [] name = "cancelled" -> \E k \in In(s, "FAILED") : IsObserved(s, k, "CANCELLED")
      [] name = "nonce taken" -> \E k \in In(s, "FAILED") : IsObserved(s, k, "NONCE_TAKEN")
      [] name = "missing root" -> final = {} /\ In(s, "FAILED") # {}
      [] name = "paid after missing root" ->
             \E k \in In(s, "FAILED"), j \in In(s, "CONFIRMED") : j > k /\ IsObserved(s, k, "NONCE_TAKEN")
      [] name = "cancelled while paused" -> \E a \in CompletedInPause : Paid(a) = {}
      [] name = "paid while paused" -> \E a \in CompletedInPause : Pays(a)
      [] name = "shared cancellation" -> \E a \in CompletedInPause : Pays(a) /\ Paying(a) # DOMAIN a.items
      [] name = "signed by choice" -> \E n \in DOMAIN paused : \E a \in signed[n] \ paused[n].before : Pays(a)
      [] name = "reverted" -> \E k \in In(s, "FAILED") : IsObserved(s, k, "REVERTED")
      [] name = "failed handover" -> \E k \in In(s, "FAILED") : IsHandover(s.ballots[k].id) /\ s.epoch > 0
      [] name = "confirmed after handover" ->
             \E k, j \in In(s, "CONFIRMED") : IsHandover(s.ballots[k].id) /\ j > k
      [] name = "confirmed after new root" ->
             \E k \in In(s, "FAILED"), j \in In(s, "CONFIRMED") :
                 IsObserved(s, k, "NONCE_TAKEN") /\ k < s.rootNonce /\ j >= s.rootNonce
      [] name = "out of order" -> 2 \in In(s, "CONFIRMED") /\ Cardinality(final) = 1
      [] name = "paid after expiry" -> \E a \in Complete \ Executable : \E id \in Paid(a) : IsPaid(id)
      [] name = "failed after expiry" -> final = {} /\ In(s, "FAILED") # {} /\ \E a \in Complete : Pays(a)
      [] name = "two nonces for one id" -> \E a, c \in Executable : Paid(a) \cap Paid(c) # {} /\ a.first # c.first
      [] name = "two accounts for one id" ->
             \E a, c \in Executable : Paid(a) \cap Paid(c) # {} /\ a.slot.owner # c.slot.owner
      [] name = "private completion" ->
             \E a \in Complete : Pays(a) /\ Cardinality(Signers(a)) < T

\* TLC must refute this invariant, which it does when it has reached the last witness.
WitnessIsMissing ==
    /\ TLCSet(1, {name \in TLCGet(1) : \A b \in DOMAIN logs : ~Shows(name, logs[b])})
    /\ TLCGet(1) # {}
=============================================================================
