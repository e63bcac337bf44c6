// A stand-in for NVIDIA's kernel module: the file and the device class that peermon-sense.service asks for.
#include <linux/fs.h>
#include <linux/module.h>
#include <linux/proc_fs.h>
#include <linux/seq_file.h>

static const struct file_operations no_operations = { .owner = THIS_MODULE };

static int show_version(struct seq_file *file, void *unused)
{
	seq_puts(file, "NVRM version: stand-in\n");
	return 0;
}

static int __init start(void)
{
	proc_create_single("version", 0444, proc_mkdir("driver/nvidia", NULL), show_version);
	return register_chrdev(195, "nvidia", &no_operations);
}

module_init(start);
MODULE_LICENSE("Dual MIT/GPL");
