/* The voters that keep their disks are interchangeable if they all stay, all join or all leave. So each
 * state has them sorted. A field that is added to Disk must be added to both lists below. */

#define FIRST_SORTED (!SYMMETRY || !VOTE_NAMES_DISK -> VOTERS : (ONE_VOTER_LOSES_ALL -> 1 : LOST_DISKS))

#define ARE_ALIKE          (JOINS(j) == JOINS((j+1)) && LEAVES(j) == LEAVES((j+1)))
#define BY(field, ifEqual) (disk[j].field != disk[j+1].field -> disk[j].field < disk[j+1].field : ifEqual)
#define ARE_OUT_OF_ORDER   BY(runs, BY(term, BY(log, BY(votes, BY(acked, BY(listed, BY(dropped, 0)))))))

inline swap(x, y) {
	scratch = x;
	x = y;
	y = scratch
}

inline sortVoters() {
	for (i : FIRST_SORTED .. VOTERS-2) {
		for (j : FIRST_SORTED .. VOTERS-2) {
			if
			:: ARE_ALIKE && ARE_OUT_OF_ORDER ->
				swap(disk[j].runs, disk[j+1].runs);
				swap(disk[j].term, disk[j+1].term);
				swap(disk[j].log, disk[j+1].log);
				swap(disk[j].votes, disk[j+1].votes);
				swap(disk[j].acked, disk[j+1].acked);
				swap(disk[j].listed, disk[j+1].listed);
				swap(disk[j].dropped, disk[j+1].dropped);
				swap(letter[j], letter[j+1])  /* so that a counterexample keeps its names */
			:: else
			fi
		}
	}
}
