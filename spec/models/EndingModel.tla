----------------------------- MODULE EndingModel -----------------------------
(* One tx_id is requested, cancelled, given up and paid. Trustee N makes the *)
(* requests. If it lies, it also gives up, promises and decides at will.     *)
(* Votes and approvals are signed from the start, as in PaymentModel, so     *)
(* even a trustee that has given up may have voted before.                   *)
(*                                                                           *)
(* The first branch has just enough readers for a quorum. With "switch", the *)
(* Movers can leave it once, and then make a quorum on the second branch.    *)
EXTENDS Model

CONSTANTS Tries, Requests,    \* Bounds for each branch.
          OnFirst, OnSecond,  \* The features that only one branch has, in addition to With.
          Movers,
          Forgetful,          \* The Movers that can lose their disks when they switch.
          Witnesses           \* The situations that TLC must reach, as in AttemptModel.
ASSUME Lying + Cardinality(Forgetful) < 2 * T - N
ASSUME TLCSet(1, Witnesses)

VARIABLE moved
modelVars == <<vars, moved>>

Change == ChangeId("rules:2", 1)
NewRules == Value("new", "")
Other == Id("b", 1)
TheRequests == {Request("a", X, expiry) : expiry \in 1..Requests}
TheTries == {Id("a", try) : try \in 1..Tries}
ValueOf(id) ==
    IF id.change THEN NewRules ELSE IF id = Other THEN Y ELSE ValueOfTry(Request("a", X, 1), id)
Approval(request) == Answer(request, TRUE, 1)

ModelInit ==
    /\ cluster = ClusterWith(FALSE)
    /\ InitWith([n \in Honest |->
           {Vote(id, rules, ValueOf(id), 0) : id \in TheTries \cup {Change, Other}, rules \in Digests}
               \cup {Approval(request) : request \in TheRequests}])
    /\ moved = FALSE

MaySwitch == Has("switch") \/ ~Keeps("NoSwitchForEndings")
Near == IF Has("fork") \/ MaySwitch THEN (1..T - Lying) \ (IF moved THEN Movers ELSE {}) ELSE Honest
Far == Honest \ Near
May(side, feature) == feature \in With \cup IF side = Near THEN OnFirst ELSE OnSecond

Last(trustees) == CHOOSE n \in trustees : \A m \in trustees : m <= n
ByQuorum(EntryOf(_)) == [k \in 1..T |-> EntryOf(N + 1 - k)]
IdEntry(op, n) == [op |-> op, by |-> n, tx |-> "a"]
OwnEntry(op, n, request) == [op |-> op, by |-> n, name |-> n, request |-> request]

Votes(s, id) ==
    Append(ByQuorum(LAMBDA n : VoteEntry(n, Vote(id, s.rules, ValueOf(id), 0))),
           MoveEntry(id, Move("THRESHOLD_REACHED", ValueOf(id))))

\* With "races", the entries of a step can be apart, so that others come between them.
ReadBoth(side, entries, then) ==
    IF Has("races") THEN Read(side, entries) \/ Read(side, then) ELSE Read(side, entries \o then)

RequestStep(side, s, request) ==
    LET id == Frontier(s, "a")
        opening == <<OwnEntry("request", N, request)>>
                       \o ByQuorum(LAMBDA n : AnswerEntry(n, Approval(request)))
    IN \/ /\ id \in TheTries /\ May(side, "requests")
          /\ \/ /\ request.expiry = 1 \/ Cancelled(Request("a", X, request.expiry - 1)) \in s.history
                /\ ReadBoth(side, opening, <<ReleaseEntry(request, id)>>)
             \/ ReadBoth(side, <<RequestEntry("lapse", request)>>, <<ReleaseEntry(request, id)>>)
       \/ May(side, "cancelling") /\ ReadOne(side, {OwnEntry("cancel", n, request) : n \in {1, N}})
       \/ Read(side, <<RequestEntry("finish cancelling", request)>>)
       \/ Has("races") /\ HasEnded(s, "a") /\ Read(side, <<RequestEntry("close", request)>>)

TryStep(side, s, id) ==
    /\ ReleasesOf(s, id) # {}
    /\ \/ May(side, "paying") /\ ReadBoth(side, Votes(s, id), <<Entry("reserve", id)>>)
       \/ May(side, "timeout") /\ id = First /\ Read(side, <<Entry("end", id)>>)
       \/ /\ May(side, "open ballot") /\ id = First
          /\ Read(side, <<VoteEntry(N, Vote(id, s.rules, X, 0))>>)

\* Statements arrive in descending order, so those of the liars come first.
EndingStep(side, s) ==
    LET quitting == Active(s) \ Of(s.giveUps, "a")
        promising == (Signers(Promise("a", s.rules)) \cap Members(s.rules)) \ Of(s.promises, "a")
    IN \/ /\ May(side, "giving up")
          /\ IF Has("races") THEN Read(side, <<IdEntry("give up for good", Last(quitting))>>)
             ELSE Read(side, ByQuorum(LAMBDA n : IdEntry("give up for good", n)))
       \/ Read(side, <<IdEntry("follow give-ups", N)>>)
       \/ promising # {} /\ Read(side, <<IdEntry("promise", Last(promising))>>)

ChangeStep(side, s) ==
    \/ /\ May(side, "changing") /\ Change \notin Ids(s)
       /\ Read(side, <<[op |-> "propose", by |-> 2, id |-> Change, value |-> NewRules]>>
                         \o Votes(s, Change) \o <<Entry("reserve", Change)>>)
    \/ \E id \in Ids(s) : ReadOne(side, {Entry("enact", id), Entry("supersede", id)})

\* The members that may sign a statement do so together. With "apart", the Movers need not.
SignStep(side, s, statement) ==
    \E group \in IF Has("apart") THEN {side \cap Movers, side \ Movers} ELSE {side} :
        SignNew({n \in group \cap Members(s.rules) : MaySign(n, statement)}, statement)

NodeStep(side, s) ==
    \/ \E request \in TheRequests : RequestStep(side, s, request)
    \/ \E id \in TheTries : TryStep(side, s, id)
    \/ EndingStep(side, s)
    \/ Has("change of rules") /\ ChangeStep(side, s)
    \/ /\ May(side, "earlier nonce") /\ s = EmptyLog
       /\ Read(side, Append(Votes(s, Other), Entry("reserve", Other)))
    \/ SignStep(side, s, Promise("a", s.rules))
    \/ \E id \in Ids(s) \ {Other} :
           \/ SignStep(side, s, OutcomeOf(id, s.ballots[id]))
           \* The certificate of a payment matters to a log only for the payment's result.
           \/ /\ ~IsDecided(s.ballots[id]) \/ id.change \/ May(side, "observations")
              /\ Read(side, <<Entry("prove", id)>>)
           \/ /\ May(side, "observations")
              /\ Observe(side, id) \/ ReadOne(side, {ResultEntry(id, outcome) : outcome \in Outcomes})

\* With "overlap", the first branch still grows after the switch, with statements of the second.
Growing ==
    When(~moved \/ Has("fork") \/ Has("overlap"), Near) \cup When(moved \/ Has("fork"), Far)

Losers == IF Keeps("FewLostDisks") THEN Forgetful ELSE Movers

ModelNext ==
    \/ MaySwitch /\ ~moved /\ moved' = TRUE /\ Rewind(Far \cup Movers)
    \/ /\ UNCHANGED moved
       /\ \/ \E side \in Growing : \E s \in {LogOf(side)} : NodeStep(side, s)
          \/ \E n \in Losers : moved /\ log[n] = EmptyLog /\ LoseDisk(n, {})
          \/ Send({TRUE})
          \/ Has("foreign transaction") /\ chain = <<>> /\ Execute(Foreign)

Spec == ModelInit /\ [][ModelNext]_modelVars

-----------------------------------------------------------------------------
\* Fewer than t members cannot end an id. This is for "races", where a step has one give-up.
EndingHasGiveUps ==
    [][\A n \in Honest : IsGivenUp(log'[n], "a") /\ ~IsGivenUp(log[n], "a") =>
          Cardinality(log[n].giveUps) + 1 >= Threshold(log[n].rules)]_modelVars

\* Only the requester cancels a try, and only one try of each id, so it cannot block the id for ever.
RequesterCancelsOnce ==
    \A s \in Range(log) :
        LET cancelled == {id \in Ids(s) : s.ballots[id].cancellers # {}}
        IN Cardinality(cancelled) <= 1 /\ \A id \in cancelled : s.ballots[id].cancellers = {N}

Shows(name, s) ==
    LET never == ShowsNever(s, "a")
        Some(Holds(_)) == \E b \in BallotsOf(s, "a") : Holds(b)
        promisers == Signers(Promise("a", s.rules)) \ Liars
    IN CASE name = "never" -> never
         [] name = "never without a request" -> never /\ \A r \in TheRequests : TriesOf(s, r) = {}
         [] name = "never in a later try" -> never /\ Id("a", 2) \in Ids(s)
         [] name = "never after t votes" -> never /\ Some(LAMBDA b : IsQuorum(b.counted, b.rules))
         [] name = "never after a lost nonce" -> never /\ Some(IsDecided)
         [] name = "never after a superseded try" ->
                never /\ Some(LAMBDA b : b.superseded /\ b.ending = "")
         [] name = "never with a new member" -> never /\ N + 1 \in promisers
         [] name = "never on both branches" -> moved /\ \A n \in Honest : ShowsNever(log[n], "a")
         [] name = "never beside a nonce" ->
                never /\ \E other \in Range(log) : \E b \in BallotsOf(other, "a") : IsDecided(b)
         [] name = "never beside a forgetful decision" ->
                /\ never /\ \E n \in Honest : \E p \in forgotten[n] : p.kind = "promise"
                /\ Signed({"decision"}) # {}
         [] name = "give-ups too late" -> s.giveUps # {} /\ IsPaid("a")
         [] name = "paid despite a false promise" -> s.promises # {} /\ IsPaid("a")
         [] name = "paid despite t promises" -> Some(LAMBDA b : b.ending = "ENDED") /\ IsPaid("a")
         [] name = "cancelled after t votes" ->
                /\ Facts(s, {"cancelled"}) # {}
                /\ Some(LAMBDA b : b.cancellers # {} /\ IsQuorum(b.counted, b.rules))
         [] name = "cancelled beside a nonce" ->
                /\ Facts(s, {"cancelled"}) # {}
                /\ \E other \in Range(log) : First \in Ids(other) /\ IsDecided(other.ballots[First])
         [] name = "paid after a cancellation" ->
                Some(LAMBDA b : b.cancellers # {}) /\ Some(IsDecided) /\ IsPaid("a")
         [] name = "cancelled here and paid there" ->
                Facts(s, {"cancelled"}) # {} /\ ~Some(IsDecided) /\ IsPaid("a")

\* TLC must refute this invariant, which it does when it has reached the last witness.
WitnessIsMissing ==
    /\ TLCSet(1, {name \in TLCGet(1) : \A s \in Range(log) : ~Shows(name, s)})
    /\ TLCGet(1) # {}
=============================================================================
